"""The tool `workspace_finish`, with which an agent says that work without an item is finished.

On an item it would set the state to `done`. In a chat or a task it calls this, and the work may
then merge without a person.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from crewlet.agents.conversation.origins import origin_of
from crewlet.agents.turn_workspace import spec_of
from crewlet.events.bodies import WorkItem
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.verdict import NO_ITEM
from crewlet.features.landing.checks.people.colleagues import item_behind
from crewlet.features.landing.checks.recording.recorder import consent_at_start
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.checks.turn.claims import can_fix_failures, has_checkout, record_claim
from crewlet.features.work.tracker.lookup import item_of
from crewlet.framework.feature import Host
from crewlet.sources.native import TRACKER
from crewlet.turns.context import conversation_in
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn, state_of

FINISH: Final = Tool(
    name=sentences.FINISH,
    description="Call your branch finished. After your answer it is checked and merged.",
    parameters={
        "type": "object",
        "properties": {"undo": {"type": "boolean", "description": "Take that back"}},
    },
    writes=True,
    private=True,
    idempotent=True,
    finishes=True,
)


def delegating_item_key(turn: Turn) -> str:
    """If the turn works on a colleague's question about an item, return its key, else ''.

    Such work cannot be called finished. Only a person's approval merges it.
    """
    item = turn.work_item or state_of(turn).helped_item
    return item.id if item is not None and item.backend == TRACKER and _was_asked(turn) else ""


async def helped_item(host: Host, turn: Turn) -> WorkItem | None:
    """Return the item behind a colleague's question, for a turn that does not carry it.

    That is so for work that a person has sent back, and for questions that such a turn asks. Raises
    StoreUnavailable.
    """
    if turn.work_item is not None or not _was_asked(turn):
        return None
    task = (await origin_of(host.store, turn)).conversation
    # The landing is tried first, because it outlasts the question's record.
    for landing in await LandingStore(host.store).delegated_from(task):
        if landing.delegated_from and landing.last_turn.conversation == task:
            return WorkItem(backend=TRACKER, id=landing.delegated_from)
    return await item_behind(host, task)


def _was_asked(turn: Turn) -> bool:
    return bool(turn.delegation_chain) and not conversation_in(turn)


class FinishToolSource:
    """A tool source for the seats with `merge: auto`, and for work with `automerge`."""

    def __init__(self, host: Host) -> None:
        self._host = host

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        spec = spec_of(turn)
        if spec is None or consent_at_start(self._host, turn).mode(spec.merge) != "auto":
            return ()
        # `tools ls` asks with a turn that has no events.
        if turn.events and (item_of(turn) or delegating_item_key(turn)):
            return ()
        company = self._host.company()
        handle = turn.seat.handle
        return (
            (FINISH,) if has_checkout(company, handle) and can_fix_failures(company, handle) else ()
        )

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        if arguments.get("undo") not in (None, "", False, "false"):
            await record_claim(self._host, turn, NO_ITEM, None)
            return ToolResult("Noted: your branch is merged only if a person says yes.")
        await record_claim(self._host, turn, NO_ITEM, "done")
        return ToolResult(
            "Noted: all that your branch has at your answer is merged if it passes the check. "
            "Push what is not pushed yet, and then answer."
        )
