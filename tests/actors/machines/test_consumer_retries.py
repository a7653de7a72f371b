"""The consumer's delivery limit and deferrals."""

import pytest
from consumer_caller import FULL, PROBE, Caller, positions, received

from actors.delivery import MAX_DELIVERIES, Dead, Defer, Nak, Outcome, Requeue
from actors.machines import signals
from actors.machines.consumer import RESUME, RETRY_PULL, State
from actors.machines.retry_policy import PROCESS_DIED


@pytest.fixture
def caller() -> Caller:
    return Caller()


def two_partitions(caller: Caller) -> None:
    """Attach, with partition `a` (1 and 3) running and `b` (2) waiting."""
    caller.probed(received(1, "a", at=1), received(2, "b", at=2), received(3, "a", at=3))


# -- the delivery limit ---------------------------------------------------------------


@pytest.mark.certifies(43)
@pytest.mark.parametrize("outcome", [Nak("no"), Defer("no")])
def test_the_last_delivery_becomes_a_dead_letter_on_nak_or_defer(
    outcome: Outcome, caller: Caller
) -> None:
    caller.probed(received(9))
    caller.ended()
    caller.pulled(
        received(1, count=MAX_DELIVERIES),
        received(2, count=MAX_DELIVERIES - 1),
        received(3, count=None),
    )
    caller.ended(outcome)
    assert caller.verdicts[f"1/{MAX_DELIVERIES}"] == Dead("no")
    assert not isinstance(caller.verdicts[f"2/{MAX_DELIVERIES - 1}"], Dead)
    assert not isinstance(caller.verdicts["3/None"], Dead)


@pytest.mark.certifies(43, 84)
def test_requeues_count_toward_the_delivery_limit(caller: Caller) -> None:
    two_partitions(caller)
    caller.step(signals.Detach())
    caller.quiet()
    caller.probed(received(4, "a", at=1), received(5, "b", at=2, count=MAX_DELIVERIES))
    caller.step(signals.Hold("run"))
    caller.ended()
    assert isinstance(caller.verdicts[f"5/{MAX_DELIVERIES}"], Dead)


@pytest.mark.certifies(43)
@pytest.mark.field("C16")
def test_a_message_beyond_the_limit_is_discarded(
    caller: Caller,
) -> None:
    """Its 25th turn ended with the process, so it was never settled."""
    caller.attach()
    exhausted = received(1, count=MAX_DELIVERIES + 1)
    discard, pull = caller.pulled(exhausted)
    assert isinstance(discard, signals.Discard) and pull == PROBE
    ((delivery, verdict),) = discard.verdicts
    assert delivery == exhausted.delivery and verdict == Dead(PROCESS_DIED)
    assert "process" in PROCESS_DIED
    caller.pulled(received(2, count=MAX_DELIVERIES))
    assert caller.ran[0].messages == (received(2, count=MAX_DELIVERIES),), (
        "the 25th delivery is still a run"
    )


@pytest.mark.certifies(43, 46)
def test_messages_beyond_the_limit_are_discarded_from_a_batch_and_under_a_hold(
    caller: Caller,
) -> None:
    caller.probed(received(1), received(2, count=MAX_DELIVERIES + 5))
    assert [one.delivery.position for one in caller.ran[0].messages] == [1]
    caller.ended()
    caller.step(signals.Hold("run"))
    caller.pulled(received(3, count=MAX_DELIVERIES + 1), received(4))
    assert isinstance(caller.verdicts[f"3/{MAX_DELIVERIES + 1}"], Dead)
    assert caller.verdicts["4/1"] == Requeue()


def test_failures_of_a_discarded_message_are_forgotten(caller: Caller) -> None:
    """Its last delivery was lost in transit, so the next one is beyond the limit."""
    caller.probed(received(1, count=MAX_DELIVERIES - 1))
    caller.ended(Nak("boom"))
    caller.pulled(received(1, count=MAX_DELIVERIES + 1))
    assert len(caller.consumer._failures) == 0


def test_failures_of_a_dead_letter_are_forgotten(caller: Caller) -> None:
    """A requeue can also cause a dead letter. Its failure count must not stay in memory."""
    caller.probed(received(1, count=MAX_DELIVERIES - 1))
    caller.ended(Nak("boom"))
    caller.pulled(received(2, "b", at=1))
    caller.pulled(received(1, count=MAX_DELIVERIES, at=2))
    caller.step(signals.Hold("run"))
    caller.ended()
    assert isinstance(caller.verdicts[f"1/{MAX_DELIVERIES}"], Dead)
    assert len(caller.consumer._failures) == 0


@pytest.mark.certifies(51, 52, 53, 55)
def test_a_partition_states_the_smallest_headroom_of_its_messages(caller: Caller) -> None:
    caller.probed(received(1, count=3), received(2, count=MAX_DELIVERIES), received(3, count=None))
    partition = caller.ran[0]
    assert [one.headroom for one in partition.messages] == [MAX_DELIVERIES - 3, 0, None]
    assert (partition.headroom, partition.attempt) == (0, MAX_DELIVERIES)


@pytest.mark.certifies(56)
def test_headroom_is_never_negative() -> None:
    assert received(1, count=MAX_DELIVERIES + 5).headroom == 0
    assert received(1, count=None).headroom is None


# -- deferral -------------------------------------------------------------------------


@pytest.mark.certifies(39, 40, 84)
def test_a_deferral_requeues_its_own_messages_and_then_the_waiting_ones(caller: Caller) -> None:
    two_partitions(caller)
    effects = caller.ended(Defer("busy", retry_after_s=7.0))
    assert effects[0] == signals.StartTimer(RESUME, 7.0)
    assert isinstance(effects[1], signals.Settle)
    assert positions(effects[1].verdicts) == [1, 3, 2]
    assert set(caller.verdicts.values()) == {Requeue()}
    assert caller.settled() == []
    assert caller.consumer.state is State.RESTING


@pytest.mark.certifies(39)
@pytest.mark.parametrize("way", ["timer", "unquiesce", "lift", "early timer"])
def test_a_deferred_consumer_resumes(way: str, caller: Caller) -> None:
    if way == "lift":
        caller.step(signals.Hold("other"))
        caller.step(signals.Lift("other"))
    caller.probed(received(1))
    caller.ended(Defer("busy"))
    if way == "early timer":
        caller.fired(RESUME)
        assert caller.settled() == [FULL]
        return
    caller.settled()
    if way == "timer":
        assert caller.fired(RESUME) == [FULL]
    elif way == "unquiesce":
        assert caller.step(signals.Unquiesce()) == [signals.StopTimer(RESUME), FULL]
    else:
        caller.step(signals.Hold("run"))
        assert caller.step(signals.Lift("run")) == [signals.StopTimer(RESUME), FULL]


@pytest.mark.parametrize("after_s", [-1.0, 0.0, float("nan")])
def test_a_deferral_for_no_time_resumes_at_once(after_s: float, caller: Caller) -> None:
    caller.probed(received(1))
    assert caller.ended(Defer("busy", after_s))[0] == signals.StartTimer(RESUME, 0.0)


def test_lifting_an_unknown_hold_does_not_end_a_deferral(caller: Caller) -> None:
    caller.probed(received(1))
    caller.ended(Defer("busy"))
    caller.settled()
    assert caller.step(signals.Lift("nobody")) == []
    assert RESUME in caller.timers


def test_stale_and_unknown_timers_are_ignored(caller: Caller) -> None:
    caller.attach()
    assert caller.consumer.step(signals.Fired(RESUME)) == []
    assert caller.consumer.step(signals.Fired(RETRY_PULL)) == []
    assert caller.consumer.step(signals.Fired("somebody's")) == []
