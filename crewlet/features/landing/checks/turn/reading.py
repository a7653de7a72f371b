"""Records how far an agent has read the comments on its item.

Work is not merged while a person's comment is unread. And once the agent has read a new one, it
must call its work finished again.
"""

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime

from crewlet.agents.calls.session import AgentSession
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.situation import latest_by_topic
from crewlet.agents.workspaces.service import conversation_of
from crewlet.features.coding.tools.report import was_sent_back
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.inputs import ItemRead, Stale
from crewlet.features.landing.checks.machine.landing import Item
from crewlet.features.landing.checks.machine.verdict import CheckNote
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.landing.checks.merging.moves import apply_moves_back
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.features.work.tracker.lookup import item_of, read_item
from crewlet.framework.feature import Host
from crewlet.turns.context import adopted_by, confirm
from crewlet.turns.contract.turn import Turn, state_of


def turn_start(log: ConversationLog) -> datetime:
    assert log.state.start is not None
    return log.state.start.at


async def item_for(host: Host, turn: Turn, log: ConversationLog, key: str) -> tuple[Item, ...]:
    """Return the item with how far the turn has read it, as a tuple that is empty without one."""
    if not key or (item := await read_item(host.state_logs, key, stale=True)) is None:
        return ()
    holds = HoldFinder(host, turn.seat.handle, exact=False)
    return (
        Item(
            key,
            item.id,
            read_position=await holds.read_by(turn, Item(key, item.id), turn_start(log)),
        ),
    )


async def reading_progress(
    host: Host, turn: Turn, log: ConversationLog, key: str
) -> tuple[int, ...]:
    """Return a value that changes whenever the turn gets a message or reads a new comment.

    A claim lapses if this has changed since it was made. The node's reminder to push counts as a
    message, because it leads to a commit that was not claimed.
    """
    items = await item_for(host, turn, log, key)
    return (len(log.state.event_ids) + was_sent_back(log), *(item.read_position for item in items))


async def record_instructions(turn: Turn, instructions: Sequence[Act]) -> None:
    """Note which instructions the turn's briefing quotes. One whose text is lost is not told.

    Only the first briefing counts. A retry may not show a new one, or only after the agent's claim.
    A program whose run is adopted got its briefing from an earlier attempt.
    """
    if adopted_by(turn) or not isinstance(session := state_of(turn).session, AgentSession):
        return
    log = session.log
    if log.state.is_accepted or latest_by_topic(log.messages[log.turn_index :]):
        return
    note, told = CheckNote.of(log), tuple(one.id for one in instructions if one.text)
    if told != note.told_act_ids:
        note.told_act_ids = told
        await log.stage(note.row())


async def record_reading(controller: LandingController, turn: Turn, log: ConversationLog) -> None:
    """Store how far the turn has read its item, on each of the seat's branches for that item.

    That includes a branch that was made in a chat.
    """
    await confirm(turn)  # this also records which of people's notes the turn has read
    holds = HoldFinder(controller.host, controller.seat, exact=False)
    for landing in list(controller.landings.values()):
        if conversation_of(turn) in landing.conversations:
            with suppress(Stale):
                # Apply moves of the item back to `todo` or `doing` now. Once the item counts as
                # read, they are no longer found.
                await apply_moves_back(controller, landing)
        for item in (one for one in landing.items if one.key == item_of(turn)):
            read = await holds.read_by(turn, item, turn_start(log))
            if read > item.read_position:
                positions = await holds.updates_for_agent(item.key, item.read_position)
                had_updates = any(one <= read for one in positions)
                with suppress(Stale):  # a new assignee has taken the landing
                    await controller.apply(landing, ItemRead(item.key, read, had_updates))
