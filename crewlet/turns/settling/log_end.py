"""Ends a turn's conversation log after its handler has returned, if the turn has opened one.

It also checks that the log has worked throughout. If not, the turn runs again.
"""

from contextlib import suppress
from typing import Final

import structlog

from actors.consumer.leased_mailbox import is_leased
from actors.delivery import Ack, Defer, FreeDefer
from actors.fleet.lease import Fenced
from crewlet.errors import StoreUnavailable
from crewlet.turns.attempt import Attempt, Settlement, Stopped, settlement_of
from crewlet.turns.contract.turn import Abandon, Answered, Outcome, Suspend
from crewlet.turns.durable.waits import Waits

RETRY_S: Final = 2.0

log = structlog.get_logger(__name__)


async def end_log(attempt: Attempt, outcome: Outcome | Stopped) -> Settlement | None:
    """Write the log's last row. Return None, or a deferral that replaces the turn's outcome.

    If the log failed during the turn, the outcome may rest on a call that was never made. The
    messages are then delivered again, whatever the handler made of the error. Raises Fenced if
    another node owns the seat.
    """
    session = attempt.context.state.session
    if session is None:
        return None
    # Losing the `end` row does no harm: the next turn takes this one for unfinished. So only a
    # failure from before this write counts.
    failure = session.log.failure
    with suppress(StoreUnavailable):
        match outcome:
            case Ack() | Answered():
                await session.log.end(outcome.answer or "")
            case Abandon() | Stopped():
                await session.log.end(None)
            case Waits():  # its next turn has the same events, and finds the log as a retry does
                pass
            case Suspend() if failure is None:
                try:
                    await session.expect(attempt.turn.turn_id)
                finally:
                    failure = session.log.failure
    if isinstance(failure, Fenced):
        raise failure
    if failure is None or isinstance(outcome, Stopped):
        return None
    log.warning("conversation_log_unavailable", seat=attempt.handle, error=str(failure))
    reason = f"the conversation log is unavailable: {failure}"
    if is_leased(attempt.work.messages[0].delivery):
        return Settlement(FreeDefer(reason, RETRY_S), "defer")
    return settlement_of(Defer(reason, RETRY_S))
