"""Stores a turn that has ended badly, so that the report has a row for it.

An unfinished item usually needs no such row. The node reminds its agent, and in the end tells a
person. Work from a chat, a schedule or a caller gets no reminders. endings.py decides how such a
turn has ended; this file reads the facts and stores the result.
"""

from crewlet.agents.calls.session import AgentSession
from crewlet.agents.conversation.memory.history import progress_in
from crewlet.events import types
from crewlet.features.outbound.answer_destination import answer_destination
from crewlet.features.outbound.destination import notifications
from crewlet.features.supervision.report import endings
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Host
from crewlet.framework.unfinished import How, Start, UnfinishedStore, UnfinishedTask
from crewlet.sources.native import NODE, TRACKER
from crewlet.turns.context import conversation_in
from crewlet.turns.contract.turn import Ack, Turn
from crewlet.turns.ending import Ending
from crewlet.turns.messages.constituent import author_of
from crewlet.turns.running import waker_of


async def record_ending(host: Host, ending: Ending) -> None:
    """Store the turn if it has ended badly and no person would hear of it. Runs after each turn."""
    if ending.state.safety_stop:  # the model's vendor has stopped the conversation as unsafe
        from crewlet.features.landing.stalls.safety_stops import (
            ask_on_item,  # it imports the tracker
        )

        if not await ask_on_item(host, ending):
            await _store_unfinished(host, ending, "gave_up")
        return
    item = ending.turn.work_item
    if item is not None and conversation_in(ending.turn) == f"{TRACKER}:{item.id}":
        await _record_on_item(host, ending, item.id)
    else:
        await _record_without_item(host, ending)


async def _record_on_item(host: Host, ending: Ending, key: str) -> None:
    """Store a turn on an item only if it has given up, and no reminder will tell a person."""
    if ending.has_given_up and not await _reminder_follows(host, ending.turn, key):
        await _store_unfinished(host, ending, "gave_up")


async def _record_without_item(host: Host, ending: Ending) -> None:
    """Store a bad ending, and clear earlier `unpushed` rows of a branch that is pushed."""
    if how := await _classify_ending(host, ending):
        await _store_unfinished(host, ending, how)
    handle = ending.turn.seat.handle
    state = ending.state
    store = UnfinishedStore(host.store)
    if state.branch is not None and not state.branch.unpushed:
        await store.mend(handle, state.branch.name, "unpushed")
    # A later turn or check of this task may end badly, and must then name what started it.
    may_go_on = ending.goes_on or state.verdict in ("passed", "failed")
    if may_go_on and (start := _start_in_turn(host, ending.turn)):
        await store.keep_start(handle, ending.events[0].trace, start)


async def _classify_ending(host: Host, ending: Ending) -> How | None:
    """Collect the facts for `endings.unfinished_kind`, and return its result."""
    at_limit = _is_at_limit(ending)
    may_be_unfinished = at_limit or ending.state.work_failed  # most turns need no further read
    spec = host.company().workspaces.get(ending.turn.seat.handle)
    return endings.unfinished_kind(
        ending,
        at_limit=at_limit,
        is_told=may_be_unfinished and await _sender_reads_answer(host, ending),
        may_push=spec is None or spec.pushes != (),
    )


async def _store_unfinished(host: Host, ending: Ending, how: How) -> None:
    branch = ending.state.branch
    task = UnfinishedTask(
        turn_id=ending.turn.turn_id,
        at=host.clock.now(),
        how=how,
        start=await _start_of_task(host, ending),
        reason=endings.reason_for(ending, how),
        branch=branch.name if branch and how in endings.ABOUT_BRANCH else "",
    )
    await UnfinishedStore(host.store).add(ending.turn.seat.handle, task)


def _start_in_turn(host: Host, turn: Turn) -> Start | None:
    """Return what started the task, or None if this turn only continues an earlier one."""
    return endings.start_of(turn, waker_of(turn, host.company()))


async def _start_of_task(host: Host, ending: Ending) -> Start:
    """Return what started the task: this turn's own event, or what an earlier turn has stored."""
    turn = ending.turn
    if start := _start_in_turn(host, turn):
        return start
    store = UnfinishedStore(host.store)
    return await store.start_of(turn.seat.handle, ending.events[0].trace, conversation_in(turn))


def _is_at_limit(ending: Ending) -> bool:
    """Whether the model had to give its last answer because the turn reached a limit.

    After a crash, the turn runs again and takes that answer from the conversation log, without
    meeting the limit. So the log is checked too.
    """
    session = ending.state.session
    if ending.state.guard == "max_iter":
        return True
    if not (ending.has_model and isinstance(session, AgentSession)):
        return False
    progress = progress_in(session.log.messages[session.log.turn_index :])
    return progress is not None and progress.last


async def _sender_reads_answer(host: Host, ending: Ending) -> bool:
    """Whether the turn has an answer that will reach the one who asked.

    That is so for a colleague that is a model, and for a thread in which the answer is posted. The
    node cannot know whether the sender of a task still waits, so that does not count.
    """
    first = ending.turn.events[0]
    if not (isinstance(ending.outcome, Ack) and ending.outcome.answer):
        return False
    if first.type == types.A2A_REQUEST:
        return host.is_agent_or_program(first.sender)
    return await answer_destination(host, ending.turn) is not None


async def _reminder_follows(host: Host, turn: Turn, key: str) -> bool:
    """Whether the reminders on the item `key` make a row for this turn needless.

    Only a model's own open items get reminders. If a person mentions the seat on a colleague's
    item and the turn gives up, no reminder would tell them.
    """
    from crewlet.features.work.tracker.items import OPEN_STATES  # most turns need no tracker

    handle = turn.seat.handle
    if not (host.company().approvals.stalled_after_s and host.is_agent_or_program(handle)):
        return False
    asking = (one for one in notifications(turn.events) if one.addressed)
    if all(author_of(one.source, one.sender, one.metadata) == NODE for one in asking):
        return True  # no person or colleague waits for this turn's answer
    item = await read_item(host.state_logs, key)
    return item is None or (item.state in OPEN_STATES and item.assignee in (None, handle))
