"""A stale or late answer of the broker neither repeats a message nor skips one."""

import pytest

from actors.machines.mailbox_order import Attempts, MailboxOrder, Removal


@pytest.mark.parametrize(
    ("news", "arguments"),
    [
        ("not_found", [1]),
        ("not_found", [9]),
        ("deleted", [1, 2]),
        ("inherit_settled", [[(1, 1)]]),
        ("inherit", [[Attempts(1, 5)], 0]),
        ("scanned", [2, []]),
        ("scanned", [5, [6]]),
    ],
)
def test_a_message_in_flight_waits_for_its_verdict(news, arguments):
    order = MailboxOrder()
    order.scanned(0, [1, 2])
    count = order.hand_out(1, 0)
    getattr(order, news)(*arguments)
    assert order.is_in_flight(1, count)
    assert (order.cursor, order.next(9, 0), order.removal()) == (2, [2], None)
    order.done(1)
    assert order.removal() == Removal(1, ())


def test_the_attempts_of_a_settled_message_do_not_bring_it_back():
    order = MailboxOrder()
    order.inherit_settled([(1, 1)])
    order.inherit([Attempts(1, 1), Attempts(2, 1)], 0)
    assert order.next(9, 0) == [2]


@pytest.mark.parametrize("missed", [(1, 3), (3, 1)])
def test_the_next_scan_finds_every_message_that_reads_have_missed(missed):
    order = MailboxOrder()
    order.scanned(0, [1, 2, 3])
    for position in missed:
        order.not_found(position)
    order.scanned(order.cursor, [one for one in (1, 2, 3) if one > order.cursor])
    assert sorted(order.next(9, 0)) == [1, 2, 3]
