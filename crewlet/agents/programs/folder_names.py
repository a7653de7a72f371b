"""Names the folders of a seat's programs, so that no two conversations share one.

A folder's name is the seat's handle, or `HANDLE~DIGEST` for one conversation or branch. A home
always has the latter, because a program can read all sessions in its home. A run's folder has it
only if the seat works in several conversations at once; otherwise each run must end the one before
it.
"""

import hashlib
from pathlib import Path
from typing import Final

from crewlet.agents.programs.access import checkout_for_program
from crewlet.agents.programs.run_folder import RUNS, RunFolder
from crewlet.agents.services import agents_of
from crewlet.agents.turn_workspace import open_workspace, spec_of
from crewlet.turns.context import adopted_by, conversation_in
from crewlet.turns.contract.turn import Turn

HOMES: Final = "programs"
"""The folder in the data folder that holds a home folder for each conversation and program."""

WORK: Final = "work"
"""The folder in a home in which a program without a checkout runs.

A home that has it belongs to a conversation, and outlasts any checkout.
"""


def run_folder_name(turn: Turn) -> str:
    """The name of the folder of the turn's run."""
    return folder_name(turn.seat.handle, conversation_in(turn) if _is_one_of_several(turn) else "")


def own_branch(turn: Turn) -> str:
    """Return the branch whose home the turn's program gets, or '' if it gets its conversation's.

    With a branch's home, a turn on a pull request resumes the session of the work item from which
    the pull request was made.
    """
    workspace = checkout_for_program(turn)
    spec = spec_of(turn)
    return workspace.branch if workspace and spec and spec.per != "seat" else ""


def home_of(turn: Turn, program: str, conversation: str) -> Path:
    """Return the home of the turn's program, below HOMES. `conversation` names the turn's log."""
    name = folder_name(turn.seat.handle, own_branch(turn) or conversation or turn.turn_id)
    # A run that is kept out of the checkout must not find the files of one that has worked there.
    is_kept_out = open_workspace(turn) is not None and checkout_for_program(turn) is None
    return Path(name, f"{program}-outside" if is_kept_out else program)


def folder_name(handle: str, scope: str) -> str:
    if not scope:
        return handle
    return f"{handle}~{hashlib.sha256(scope.encode(errors='replace')).hexdigest()[:10]}"


def seat_at(name: str) -> str:
    return name.partition("~")[0]


def has_runner(root: Path, handle: str) -> bool:
    """Whether a program of the seat may be at work in any of its folders."""
    names = (handle, *(path.name for path in (root / RUNS).glob(f"{handle}~*")))
    return any(RunFolder(root, name).has_runner() for name in names)


def _is_one_of_several(turn: Turn) -> bool:
    """Whether the turn needs folders of its own, because its seat runs several turns at once.

    An adopted run keeps its folders, even if `max_concurrent` has changed since its start.
    """
    if (run := adopted_by(turn)) is not None and run.process is not None:
        return bool(run.process.folder)
    agents = agents_of(turn)
    seat = None if agents is None else agents.company().seat(turn.seat.handle)
    return seat is not None and seat.max_concurrent > 1 and bool(conversation_in(turn))
