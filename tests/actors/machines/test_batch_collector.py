"""Collecting a batch: the probe, the linger, the cap and the surplus."""

import pytest
from consumer_caller import FULL, PROBE, SLOW, SWIFT, Caller, received

from actors.delivery import BatchOptions, Defer, Nak, Requeue
from actors.machines import signals
from actors.machines.batching import IDLE_WAIT_S, SUSPECT_AFTER_DELIVERIES, BatchCollector
from actors.machines.signals import Pull


@pytest.fixture
def caller() -> Caller:
    return Caller()


def sizes(caller: Caller) -> list[int]:
    return [len(partition.messages) for partition in caller.ran]


# -- the linger -----------------------------------------------------------------------


@pytest.mark.certifies(74)
def test_the_first_message_fixes_the_linger_deadline(caller: Caller) -> None:
    caller.attach(SLOW)
    caller.now = 100.0
    assert caller.pulled(received(1)) == [Pull(19, 5.0)]
    caller.now = 102.0
    assert caller.pulled(received(2)) == [Pull(18, 3.0)]
    caller.now = 104.5
    assert caller.pulled(received(3)) == [Pull(17, 0.5)]
    caller.now = 105.0
    caller.pulled()
    assert sizes(caller) == [3]


@pytest.mark.certifies(74, 76)
def test_a_full_batch_does_not_linger(caller: Caller) -> None:
    caller.attach(BatchOptions(max_batch=2, linger_s=60.0))
    assert caller.pulled(received(1)) == [Pull(1, 60.0)]
    caller.pulled(received(2))
    assert sizes(caller) == [2]


@pytest.mark.certifies(87)
def test_without_a_linger_waiting_messages_still_form_one_turn(caller: Caller) -> None:
    caller.attach()
    assert caller.pulled(received(1)) == [Pull(19, 0.0)]
    caller.pulled(received(2), received(3))
    assert sizes(caller) == [3]
    caller.ended()
    caller.pulled(received(4), received(5))
    assert sizes(caller) == [3, 2], "a later pull brings all that is there: nothing is asked again"


# -- the cap --------------------------------------------------------------------------


@pytest.mark.certifies(76)
def test_a_large_backlog_is_split_into_capped_batches(caller: Caller) -> None:
    caller.probed(received(1), received(2), options=BatchOptions(max_batch=2))
    assert caller.ended()[-1] == Pull(2, IDLE_WAIT_S)
    caller.pulled(received(3), received(4))
    assert sizes(caller) == [2, 2]


@pytest.mark.certifies(75, 76)
@pytest.mark.parametrize("asked", [-1, 0, 1, 100, 101, 10**9])
def test_caps_and_lingers_out_of_range_are_clamped(asked: int) -> None:
    options = BatchOptions(max_batch=asked, linger_s=float(asked))
    assert options.cap == min(100, max(1, asked))
    assert options.window_s == min(60.0, max(0.0, asked))
    assert BatchOptions(linger_s=float("nan")).window_s == 0.0
    assert BatchOptions(linger_s=float("inf")).window_s == 60.0


def test_a_cap_of_one_never_asks_for_a_second(caller: Caller) -> None:
    caller.attach(BatchOptions(max_batch=1, linger_s=60.0))
    caller.pulled(received(1))
    assert caller.ended()[-1] == Pull(1, IDLE_WAIT_S)


# -- changing options -----------------------------------------------------------------


@pytest.mark.certifies(77)
def test_options_are_read_when_the_first_message_arrives(caller: Caller) -> None:
    caller.attach(SWIFT)
    caller.options = BatchOptions(max_batch=4, linger_s=2.0)
    assert caller.pulled(received(1)) == [Pull(3, 2.0)]
    caller.options = BatchOptions(max_batch=100, linger_s=60.0)  # for the next batch
    caller.now = 1.0
    assert caller.pulled(received(2)) == [Pull(2, 1.0)]


@pytest.mark.certifies(76, 77)
def test_a_lowered_cap_applies_at_once_and_the_surplus_forms_the_next_batch(
    caller: Caller,
) -> None:
    caller.probed(received(1))
    caller.ended()
    caller.options = BatchOptions(max_batch=2)
    caller.pulled(*[received(position) for position in range(2, 7)])
    assert sizes(caller) == [1, 2]
    assert [type(effect) for effect in caller.ended()] == [signals.Settle, signals.Run]
    caller.ended()
    assert sizes(caller) == [1, 2, 2, 1], "three batches out of one pull, none above the cap"
    assert caller.ended()[-1] == Pull(2, IDLE_WAIT_S)


@pytest.mark.certifies(77)
def test_a_raised_cap_fills_the_current_batch(caller: Caller) -> None:
    """The pull used the smaller cap and came back full, so more messages may be waiting."""
    caller.probed(received(1), received(2), options=BatchOptions(max_batch=2))
    caller.ended()
    caller.options = SWIFT
    assert caller.pulled(received(3), received(4)) == [Pull(18, 0.0)]
    caller.pulled(*[received(position) for position in range(5, 11)])
    assert sizes(caller) == [2, 8]
    assert caller.ended()[-1] == FULL


@pytest.mark.certifies(83, 84)
@pytest.mark.parametrize("way", ["hold", "defer", "detach", "drain"])
def test_the_surplus_is_requeued_after_the_batch(way: str, caller: Caller) -> None:
    caller.probed(received(1))
    caller.ended()
    caller.options = BatchOptions(max_batch=2)
    caller.pulled(
        received(2, "a", at=2), received(3, "b", at=3), received(4, "c", at=0), received(5, "d")
    )
    stops = {
        "hold": signals.Hold("run"),
        "detach": signals.Detach(),
        "drain": signals.Drain(),
    }
    if way == "defer":
        caller.ended(Defer("busy"))
    else:
        caller.step(stops[way])
        caller.ended()
    back = [receipt for receipt, verdict in caller.verdicts.items() if verdict == Requeue()]
    assert back == [*(["2/1"] if way == "defer" else []), "3/1", "4/1", "5/1"]
    caller.quiet()
    assert len(caller.ran) == 2 and caller.unanswered == []


# -- the probe ------------------------------------------------------------------------


@pytest.mark.field("C16")
def test_a_message_that_may_have_crashed_its_process_runs_alone(caller: Caller) -> None:
    caller.attach()
    caller.pulled(received(1, count=SUSPECT_AFTER_DELIVERIES + 1))
    assert sizes(caller) == [1]
    assert caller.ended()[-1] == PROBE
    caller.pulled(received(2, count=SUSPECT_AFTER_DELIVERIES + 1))
    assert caller.ended()[-1] == PROBE, "and so on, until the mailbox has shown a healthier one"
    assert caller.pulled(received(3, count=SUSPECT_AFTER_DELIVERIES)) == [Pull(19, 0.0)]
    caller.pulled(received(4, count=SUSPECT_AFTER_DELIVERIES + 1))
    assert sizes(caller) == [1, 1, 2]
    assert caller.ended()[-1] == FULL


@pytest.mark.field("C16")
def test_a_suspect_message_runs_without_the_linger(caller: Caller) -> None:
    caller.attach(SLOW)
    caller.pulled(received(1, count=SUSPECT_AFTER_DELIVERIES + 1))
    assert sizes(caller) == [1]


@pytest.mark.parametrize("answer", ["nothing", "failed", "spoiled", "over the limit"])
def test_probing_continues_until_a_runnable_message_arrives(answer: str, caller: Caller) -> None:
    caller.attach()
    if answer == "nothing":
        caller.pulled()
    elif answer == "failed":
        caller.pull_failed()
        caller.fired("retry_pull")
    elif answer == "spoiled":
        caller.pulled(spoiled=[received(1).delivery])
    else:
        caller.pulled(received(1, count=26))
    assert caller.pull == PROBE


@pytest.mark.field("C16")
def test_every_attachment_begins_with_a_probe(caller: Caller) -> None:
    caller.probed(received(1))
    caller.ended(Nak("boom"))
    assert caller.pull == FULL
    caller.step(signals.Detach())
    caller.quiet()
    assert caller.attach() == [PROBE]


def test_an_unknown_delivery_count_is_not_suspect(caller: Caller) -> None:
    caller.attach()
    assert caller.pulled(received(1, count=None)) == [Pull(19, 0.0)]


def test_a_hold_after_the_probe_requeues_the_probed_message(caller: Caller) -> None:
    caller.attach()
    caller.pulled(received(1))
    assert caller.step(signals.Hold("run")) == [signals.Recall()]
    caller.pulled()
    assert caller.verdicts == {"1/1": Requeue()}
    caller.settled()
    assert caller.step(signals.Lift("run")) == [FULL]


def test_the_batch_collector_without_a_consumer() -> None:
    collector = BatchCollector()
    collector.begin(BatchOptions(max_batch=3))
    assert (collector.first_pull(), len(collector)) == (PROBE, 0)
    collector.add([received(1)], 10.0, BatchOptions(max_batch=3))
    assert collector.next_pull(10.0) == Pull(2, 0.0)
    collector.add([received(2), received(3)], 10.0, BatchOptions(max_batch=3))
    assert collector.next_pull(10.0) is None
    assert [len(partition.messages) for partition in collector.take()] == [3]
    assert (collector.take_all(), collector.first_pull()) == ([], Pull(3, IDLE_WAIT_S))
