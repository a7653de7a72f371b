"""Faults in how a batch is collected, partitioned and ordered."""

from typing import Any

from actors.delivery import BatchOptions, Partition
from actors.machines import batching as collection
from actors.machines.batching import BatchCollector
from crewlet.broker.queue import batch
from tests.mutants.catalogue.cases import machines, queue
from tests.mutants.mutant import Patches, Tier

TIER = Tier("batch")


@TIER.fault(queue("the_linger_counts_from_the_first_message"), lines=(74,))
def linger_slides(patch: Patches) -> None:
    """Each new message restarts the linger, so a busy conversation is never answered."""
    add = BatchCollector.add

    def slide(collector: BatchCollector, messages: Any, now: float, options: BatchOptions) -> None:
        add(collector, messages, now, options)
        collector._deadline = now + options.window_s

    patch.set(BatchCollector, "add", slide)


@TIER.fault(queue("max_batch_chunks"), lines=(76,))
def cap_is_ignored(patch: Patches) -> None:
    """A batch has no size limit, so one turn can get a week of messages."""

    def greedy(collector: BatchCollector) -> Any:
        collector._cap = 10**6
        return first_pull(collector)

    def whole(collector: BatchCollector, messages: Any, now: float, options: BatchOptions) -> None:
        add(collector, messages, now, options)
        collector._cap = 10**6

    first_pull, add = BatchCollector.first_pull, BatchCollector.add
    patch.set(BatchCollector, "first_pull", greedy)
    patch.set(BatchCollector, "add", whole)


@TIER.fault(queue("live_options"), lines=(77,))
def options_are_read_once(patch: Patches) -> None:
    """A change of the linger or the cap takes effect only after a restart."""
    add, first = BatchCollector.add, {}

    def stale(collector: BatchCollector, messages: Any, now: float, options: BatchOptions) -> None:
        add(collector, messages, now, first.setdefault(id(collector), options))

    patch.set(BatchCollector, "add", stale)


@TIER.fault(queue("a_partition_stands_by_timestamp"), lines=(82,))
def partition_is_sorted_by_arrival(patch: Patches) -> None:
    """A partition is sorted by arrival at the broker instead of by event time."""
    partitions = collection.partitions

    def by_arrival(drain: Any) -> Any:
        drain = list(drain)
        place = {message.id: at for at, message in enumerate(drain)}
        return [
            Partition(one.key, tuple(sorted(one.messages, key=lambda message: place[message.id])))
            for one in partitions(drain)
        ]

    patch.set(collection, "partitions", by_arrival)


@TIER.fault(queue("an_aged_conversation_goes_first"), lines=(81,))
def newest_conversation_first(patch: Patches) -> None:
    """The newest conversation is handled first, so a busy one starves the others."""
    partitions = collection.partitions
    patch.set(collection, "partitions", lambda drain: partitions(drain)[::-1])


@TIER.fault(
    machines("batching.py::test_missing_timestamps_sort_last_and_ties_keep_arrival_order"),
    lines=(81,),
)
def no_timestamp_is_the_oldest(patch: Patches) -> None:
    """A message without a timestamp sorts before all others instead of after them."""
    from actors.machines import batching as cut

    patch.set(cut, "_NEVER", float("-inf"))


@TIER.fault(queue("a_key_that_fails_merges_nothing"), lines=(78,))
def keyless_events_share_a_key(patch: Patches) -> None:
    """Events without a conversation key share one key, so unrelated events share a turn."""
    key_of = batch._key_of

    def shared(event: Any, key: Any) -> str:
        found = key_of(event, key)
        return "event:" if found == f"event:{event.id}" else found

    patch.set(batch, "_key_of", shared)


@TIER.fault(
    machines("batch_collector.py::test_a_message_that_may_have_crashed_its_process_runs_alone"),
    lines=(55,),
)
def crashing_message_is_batched(patch: Patches) -> None:
    """A message that crashes the process is batched with others and uses up their deliveries."""
    patch.set(collection, "SUSPECT_AFTER_DELIVERIES", 10**6)
