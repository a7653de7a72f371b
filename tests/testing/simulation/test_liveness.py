"""Each promise of the calm has a history that breaks it, and one close by that does not."""

from actors.simulation.checkers import Audit, RemainingMessage
from tests.testing.simulation.histories import (
    CALM,
    Line,
    at,
    delivered,
    judge,
    n1,
    n2,
    published,
    purged,
    settled,
    ticks,
    worked,
)


def test_a_dead_node_s_mail_is_delivered_in_time():
    drill = at(11.0, "drill", seat="dev", code="crash")
    late = [at(40.0, "deliver", **n2(seat="dev", msg="m1", seq=1, dc=1))]
    soon = [at(31.0, "deliver", **n2(seat="dev", msg="m1", seq=1, dc=1))]
    assert judge([*CALM, drill, *soon]) == []
    assert judge([*CALM, drill, *late]) == ["L1"]
    assert judge([*CALM, drill], then=ticks(30.0, {})) == ["L1"]


def test_the_successor_runs_a_turn_within_a_second():
    leave = [
        at(11.0, "drill", seat="dev", code="leave"),
        at(11.1, "release", **n1(seat="dev", fence=8, dc=1)),
        at(11.11, "session", **n2(dc=1, sent=11.1)),
        at(11.12, "grant", **n2(seat="dev", fence=9, dc=2, pos=1)),
    ]

    def turn(t: float) -> list[Line]:
        message = {"msg": "m1", "seq": 1, "dc": 1, "sent": 1.0, "code": "dev"}
        return [
            at(t, "turn_start", **n2(seat="dev", fence=9, key="k", pos=1, sent=t)),
            at(t, "turn_letter", **n2(seat="dev", **message)),
        ]

    waits, comes_later = published(1, t=10.5), published(1, t=11.5)
    assert judge([*CALM, *waits, *leave, *turn(11.2)]) == []
    assert judge([*CALM, *waits, *leave, *turn(13.2)]) == ["L2"]
    assert judge([*CALM, *leave, *comes_later, *turn(13.2)]) == []


def test_an_idle_owner_fetches_a_waiting_message():
    waits, later = [*CALM, *published(1, t=11.0)], ticks(40.0, {"n1#1": True})
    assert judge(waits, then=later) == ["L3"]
    assert judge([*waits, *delivered(1, t=12.0), *settled("defer", 1, 13.0)], then=later) == ["L3"]
    assert judge([*waits, *delivered(1, t=12.0)], then=later) == []
    assert judge([*waits, at(11.0, "drill", seat="dev", code="hold")], then=later) == []
    assert judge(waits, then=ticks(40.0, {})) == []


def test_a_settled_message_may_stay_only_if_its_purge_was_lost():
    done, left = [*CALM, *worked(1)[:-1]], Audit((RemainingMessage("dev", 1),))
    assert judge(done, audit=left) == ["L4"]
    assert judge([*done, *purged(1, code="lost")], audit=left) == []
    again = [at(12.0, "reclaim", **n1(seat="dev")), *delivered(1, t=12.1)]
    assert judge([*done, *purged(1, code="lost"), *again], audit=left) == ["L4"]


def test_a_lost_leader_moves_no_seat():
    moved = [
        at(15.0, "release", **n1(seat="dev", fence=8, dc=1)),
        at(15.1, "grant", **n2(seat="dev", fence=9, dc=2, pos=1)),
    ]
    drill = [at(11.0, "drill", code="leader_loss"), at(14.0, "drill", code="leader_back")]
    assert judge([*CALM, *drill, *moved]) == []
    assert judge([*CALM, drill[0], *moved]) == ["L7"]


def test_a_seat_fetches_within_a_second_of_a_lift():
    lift = at(11.0, "drill", seat="dev", code="lift")
    assert judge([*CALM, lift, *delivered(1, t=11.2)]) == []
    assert judge([*CALM, lift, *delivered(1, t=13.0)]) == ["L8"]
