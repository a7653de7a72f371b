"""The tool `workspace_finish`, with which an agent says that work without an item is finished.

On a tracker item, the agent says that by setting the item's state to `done`. A chat or a task has
no state, so there the agent calls this tool. Its branch may then merge without a person.

Work that a colleague has asked for, to help with the colleague's item, does not get the tool.
`delegating_item_key` and `helped_item` find that item.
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
    """Return the item behind a colleague's question, if `turn.work_item` does not name it.

    Suppose Lead works on ENG-1 and asks Dev for help. Dev's turn has ENG-1 as its `work_item`. If a
    person refuses Dev's branch with a reason, Dev gets another turn, which has no `work_item`. Nor
    have the turns of colleagues whom Dev then asks. All still work for ENG-1.

    Raises StoreUnavailable.
    """
    if turn.work_item is not None or not _was_asked(turn):
        return None
    task = (await origin_of(host.store, turn)).conversation
    # Try the branch's stored record (`landing`) first. It is kept longer than that of the question.
    for landing in await LandingStore(host.store).delegated_from(task):
        if landing.delegated_from and landing.last_turn.conversation == task:
            return WorkItem(backend=TRACKER, id=landing.delegated_from)
    return await item_behind(host, task)


def _was_asked(turn: Turn) -> bool:
    """Whether the turn works for a colleague.

    A turn on the reply to the seat's own question has a `delegation_chain` too, but it belongs to
    the conversation in which the seat asked.
    """
    return bool(turn.delegation_chain) and not conversation_in(turn)


class FinishToolSource:
    """A tool source for the seats with `merge: auto`, and for work with `automerge`."""

    def __init__(self, host: Host) -> None:
        self._host = host

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        spec = spec_of(turn)
        if spec is None or consent_at_start(self._host, turn).mode(spec.merge) != "auto":
            return ()
        # `crewlet tools ls` lists the tools with a made-up turn, which has no events and no item.
        if turn.events and (item_of(turn) or delegating_item_key(turn)):
            return ()
        company = self._host.company()
        handle = turn.seat.handle
        return (
            (FINISH,) if has_checkout(company, handle) and can_fix_failures(company, handle) else ()
        )

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        """Store the agent's claim that its branch is finished, or with `undo` remove it."""
        # A model may write a boolean as a string.
        if arguments.get("undo") not in (None, "", False, "false"):
            await record_claim(self._host, turn, NO_ITEM, None)
            return ToolResult("Noted: your branch is merged only if a person says yes.")
        await record_claim(self._host, turn, NO_ITEM, "done")
        return ToolResult(
            "Noted: all that your branch has at your answer is merged if it passes the check. "
            "Push what is not pushed yet, and then answer."
        )
