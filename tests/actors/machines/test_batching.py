"""Splitting a batch into partitions: one conversation each, nothing lost, the oldest first."""

import pytest
from consumer_caller import received
from hypothesis import given, settings
from hypothesis import strategies as st

from actors.delivery import ReceivedMessage
from actors.machines.batching import partitions

SPECS = st.lists(
    st.tuples(st.sampled_from(["a", "b", "c", ""]), st.one_of(st.none(), st.integers(-3, 3)))
)


def batch_of(specs: list[tuple[str, int | None]]) -> list[ReceivedMessage]:
    return [received(index, key, at=at) for index, (key, at) in enumerate(specs)]


def age(one: ReceivedMessage) -> float:
    return float("inf") if one.timestamp is None else one.timestamp


@pytest.mark.certifies(78, 81, 82)
@settings(derandomize=True, max_examples=300, deadline=None)
@given(SPECS)
def test_any_batch_is_partitioned_and_ordered(specs: list[tuple[str, int | None]]) -> None:
    batch = batch_of(specs)
    made = partitions(batch)
    messages = [one for partition in made for one in partition.messages]
    assert sorted(one.delivery.position for one in messages) == list(range(len(batch)))
    assert len({partition.key for partition in made}) == len(made)
    for partition in made:
        assert {one.key for one in partition.messages} == {partition.key}
        order = [(age(one), one.delivery.position) for one in partition.messages]
        assert order == sorted(order)
    heads = [
        (age(partition.messages[0]), first_arrival(batch, partition.key)) for partition in made
    ]
    assert heads == sorted(heads)


def first_arrival(batch: list[ReceivedMessage], key: str) -> int:
    return next(one.delivery.position for one in batch if one.key == key)


@pytest.mark.certifies(81)
def test_a_hot_conversation_cannot_starve_one_that_waits() -> None:
    hot = [received(position, "hot", at=10 + position) for position in range(20)]
    made = partitions([*hot, received(20, "waiting", at=5)])
    assert [partition.key for partition in made] == ["waiting", "hot"]


@pytest.mark.certifies(81)
def test_missing_timestamps_sort_last_and_ties_keep_arrival_order() -> None:
    specs: list[tuple[str, int | None]] = [("none", None), ("late", 2), ("y", 1), ("x", 1)]
    assert [partition.key for partition in partitions(batch_of(specs))] == [
        "y",
        "x",
        "late",
        "none",
    ]


@pytest.mark.certifies(82)
def test_messages_in_a_partition_are_sorted_by_timestamp() -> None:
    specs: list[tuple[str, int | None]] = [("a", 3), ("a", None), ("a", 1), ("a", 1)]
    (partition,) = partitions(batch_of(specs))
    assert [one.delivery.position for one in partition.messages] == [2, 3, 0, 1]


def test_an_empty_batch_has_no_partitions() -> None:
    assert partitions([]) == []
