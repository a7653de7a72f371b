"""Calls a handler again in the same turn, until the node accepts its answer.

Features review an answer before it counts. If the tests fail on the agent's pushed work, for
example, the model gets that failure as a new message, and answers again.
"""

from collections.abc import Awaitable, Callable

from crewlet.agents.calls.session import AgentSession, agent_session
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.history import hint
from crewlet.errors import StoreUnavailable
from crewlet.turns.attempt import Stopped
from crewlet.turns.context import node_context
from crewlet.turns.contract.outcomes import ended_with
from crewlet.turns.contract.turn import Abandon, Ack, Answered, Nak, Outcome, Turn, state_of
from crewlet.turns.hooks import Call
from crewlet.turns.runs.programs import ProgramRuns

type Review = Callable[[Turn, ConversationLog], Awaitable[str]]
"""Returns what the agent must still do, or '' to accept its answer.

A review must limit how often it objects, and keeps that count in the conversation log. It should
add the count with `log.stage`, which stores it only with the log's next write. That write is the
objection, so a crash cannot store one without the other.
"""


async def reviewed(
    call: Call, turn: Turn, review: Review, programs: ProgramRuns
) -> Outcome | Stopped:
    """Call the handler until `review` accepts its answer.

    A feature calls this from its `wrap` hook. Several features may do so in one turn, one inside
    the other.

    Until all have accepted an answer, the log has it only as a draft. After a crash, the node
    therefore does not post it.
    """
    state = state_of(turn)
    if not isinstance(state.session, AgentSession):
        state.session = AgentSession(turn)
    log = state.session.log
    try:
        with log.drafting():
            outcome = await _until_accepted(call, turn, review, programs)
        if isinstance(outcome, Ack | Answered):
            await log.end(
                outcome.answer or "",
                state.work,
                state.verdict,
                failed=state.work_failed,
                short_work=state.short_work,
            )
    except StoreUnavailable as error:
        if log.failure is None:
            raise
        # `end_log` finds `log.failure`, and has the turn run again.
        return ended_with(error)
    return outcome


async def _until_accepted(
    call: Call, turn: Turn, review: Review, programs: ProgramRuns
) -> Outcome | Stopped:
    """Call the handler, and again with each objection. Return its last outcome."""
    state = state_of(turn)
    outcome = await call(turn)
    while isinstance(outcome, Ack | Answered):
        log = (await agent_session(turn)).log
        if log.state.end is not None:  # an earlier attempt was accepted
            state.work = log.state.end.work
            state.verdict = log.state.end.verdict
            break
        await log.end(outcome.answer or "")
        await programs.after_turn(turn.seat.handle, turn.turn_id, outcome)
        if (context := node_context(turn)) is not None:
            context.adopted = None  # its program has ended, so the checkout may be prepared
        if not (objection := await review(turn, log)):
            break
        await log.append(hint(objection))
        revised = await call(turn)
        if isinstance(revised, Nak | Abandon) and not state.safety_stop:
            # The handler has failed to improve its answer, for example because no round was left.
            # Its earlier answer is reviewed again.
            state.guard = None
        else:
            outcome = revised
    return outcome
