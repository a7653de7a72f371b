"""Names the commits and the files that a program's turn has changed in its checkout."""

import structlog

from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.turn_entries import CHANGES
from crewlet.agents.programs.output import call_rows, stored
from crewlet.agents.programs.turn_run import TurnRun
from crewlet.agents.services import agents_of
from crewlet.agents.turn_workspace import open_workspace
from crewlet.agents.workspaces.checkout import Checkout
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.tree import Damaged
from crewlet.common.redaction import redacted_for_storage
from crewlet.turns.contract.turn import Turn

log = structlog.get_logger(__name__)


async def head_of(turn: Turn) -> str:
    """The commit of a checkout that has just been prepared; empty if there is none."""
    return "" if (checkout := _checkout(turn)) is None else await checkout.head()


async def record_changes(turn: Turn, run: TurnRun, transcript: ConversationLog) -> None:
    """Write the program's commits and changed files into the transcript. Call it after its end.

    If git cannot read the checkout, nothing is written.
    """
    if (checkout := _checkout(turn)) is None or not run.shows_entries:
        return
    try:
        changes = await checkout.changes_since(run.base)
    except (GitFailed, Damaged, OSError) as error:
        log.warning("workspace_changes_unknown", seat=turn.seat.handle, error=str(error))
        return
    commits, files = (tuple(map(_line, lines)) for lines in changes)
    if commits or files:
        await run.note(commits=commits, files=files)
        parts = {"Commits:": commits, "Changed files:": files}
        text = "\n\n".join("\n".join([title, *lines]) for title, lines in parts.items() if lines)
        for row in call_rows(CHANGES, "{}", text):
            await transcript.stage(stored(row))
        await transcript.flush()


def _line(text: str) -> str:
    return redacted_for_storage(text)[:300].encode("utf-8", "replace").decode()


def _checkout(turn: Turn) -> Checkout | None:
    agents = agents_of(turn)
    workspace = open_workspace(turn)
    if agents is None or agents.workspaces is None or workspace is None:
        return None
    return agents.workspaces.checkout_of(workspace)
