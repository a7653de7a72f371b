"""The first of two gates, each by itself: in a fleet the second hides that it is missing."""

from actors.consumer.turn import outcome_of
from actors.delivery import Fence
from actors.fleet.lease import Fenced, SeatLease, Session
from actors.system import EffectEnded


def test_a_turn_needs_a_renewal_of_a_moment_ago_and_a_settlement_a_session() -> None:
    session = Session()
    session.epoch, session.start_until, session.valid_until = 3, 6.0, 17.0
    lease = SeatLease(Fence("seat:dev", 1, 7), session, session_epoch=3)
    assert lease.may_start(5.9) and lease.may_settle(16.9)
    assert not lease.may_start(6.0)
    assert not lease.may_settle(17.0)


def test_a_turn_whose_completion_was_refused_comes_to_nothing() -> None:
    assert outcome_of(EffectEnded(1, None, Fenced("taken over"))) is None
