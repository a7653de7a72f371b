"""Names the folders of a seat's programs, so that runs at the same time share none.

A *place* is the seat's handle, or `HANDLE~DIGEST` if the seat works in several conversations at
once. A shared home would mix the gateway secrets of two runs.
"""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Final

from crewlet.agents.programs.run_folder import RUNS, RunFolder
from crewlet.agents.services import agents_of
from crewlet.turns.context import adopted_by, conversation_in
from crewlet.turns.contract.turn import Turn

HOMES: Final = "programs"
"""The folder in the data folder that holds a home folder for each place and program."""


def place_of(turn: Turn, branch: str = "") -> str:
    """The place of the turn's conversation, or of its `branch`."""
    scope = (branch or conversation_in(turn)) if _is_one_of_several(turn) else ""
    return place_for(turn.seat.handle, scope)


def place_for(handle: str, scope: str) -> str:
    if not scope:
        return handle
    return f"{handle}~{hashlib.sha256(scope.encode(errors='replace')).hexdigest()[:10]}"


def seat_at(place: str) -> str:
    return place.partition("~")[0]


def has_runner(root: Path, handle: str) -> bool:
    """Whether a program of the seat may be at work in any of its places."""
    places = (handle, *(path.name for path in (root / RUNS).glob(f"{handle}~*")))
    return any(RunFolder(root, place).has_runner() for place in places)


def _is_one_of_several(turn: Turn) -> bool:
    """Whether the turn needs folders of its own, because its seat runs several turns at once.

    An adopted run keeps its folders, even if `max_concurrent` has changed since its start.
    """
    if (run := adopted_by(turn)) is not None and run.process is not None:
        return bool(run.process.place)
    agents = agents_of(turn)
    seat = None if agents is None else agents.company().seat(turn.seat.handle)
    return seat is not None and seat.max_concurrent > 1 and bool(conversation_in(turn))
