"""Which of the messages that were fetched ahead go into the next turn."""

from itertools import product

import pytest

from actors.delivery import Delivery, Mailbox, Partition, ReceivedMessage
from actors.machines import next_turn


def partition(key, *times, is_chat=False):
    delivery = Delivery(Mailbox("topic", "group"), b"", 1, 1, "")
    messages = (
        ReceivedMessage(delivery, f"{key}{at}", key, at, None, key, is_chat) for at in times
    )
    return Partition(key, tuple(messages))


def times_of(one):
    return [message.timestamp for message in one.messages]


@pytest.mark.parametrize("cap", [3, 4, 6])
def test_no_message_overtakes_an_earlier_one_of_its_conversation_and_none_is_lost(cap):
    for sizes in product((1, 2, 3), repeat=3):
        times = iter(range(sum(sizes)))
        waiting = [partition("a", *(next(times) for _ in range(size))) for size in sizes]
        waiting.insert(1, other := partition("b", 0.5))
        turns = []
        while own := [one for one in waiting if one.key == "a"]:
            turns.append(times_of(next_turn.take(waiting, own[0], cap)))
        assert [at for turn in turns for at in turn] == list(range(sum(sizes))), sizes
        assert max(map(len, turns)) <= cap
        assert (len(turns) == 1) == (sum(sizes) <= cap)
        assert waiting == [other]


@pytest.mark.parametrize(
    ("head_starts", "order"),
    [({}, "abc"), ({"c": 15}, "acb"), ({"c": 25}, "cab"), ({"b": 5}, "abc")],
)
def test_a_head_start_counts_as_age(head_starts, order):
    waiting = [partition("a", 10), partition("b", 20), partition("c", 30)]
    assert "".join(one.key for one in next_turn.candidates(waiting, head_starts)) == order


def test_a_retry_stays_behind_what_waited_when_it_returned():
    waiting = [partition("a", 20), partition("retry", 10)]
    assert next_turn.candidates(waiting, {}) == waiting


@pytest.mark.parametrize(
    ("running", "key", "at_once", "starts"),
    [
        ("", "a", 1, True),
        ("a", "chat", 1, False),
        ("a", "a", 3, False),
        ("chat", "chat", 3, False),
        ("a", "b", 3, True),
        ("a b", "c", 3, False),
        ("a b", "chat", 3, True),
        ("a chat", "b", 3, True),
        ("a b c", "chat", 3, False),
    ],
)
def test_a_conversation_has_one_turn_and_the_last_place_is_for_chat(running, key, at_once, starts):
    new, *others = (partition(one, 0, is_chat=one == "chat") for one in (key, *running.split()))
    assert next_turn.may_start(new, others, at_once) is starts
