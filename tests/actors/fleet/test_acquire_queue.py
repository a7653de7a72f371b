"""The acquire queue keeps its order and limits how many seats are acquired at once."""

from actors.fleet.messages import AcquireSeat
from actors.fleet.seat_supervisor import AcquireQueue
from actors.machines.pacing import FIRST_LIMIT


def taking(seats: int) -> AcquireQueue:
    intake = AcquireQueue()
    for number in range(seats):
        intake.put(AcquireSeat(f"s{number}", None))
    return intake


def begun(intake: AcquireQueue, now: float) -> list[str]:
    handles = []
    while (wanted := intake.next()) is not None:
        intake.began(wanted.handle, now)
        handles.append(wanted.handle)
    return handles


def test_the_next_seat_starts_when_one_is_established_or_dropped() -> None:
    intake = taking(20)
    assert begun(intake, 0.0) == [f"s{number}" for number in range(int(FIRST_LIMIT))]
    assert begun(intake, 0.0) == []
    intake.gone("s2")
    assert begun(intake, 0.1) == [f"s{int(FIRST_LIMIT)}"]
    intake.there("s0", 1.0)
    intake.there("s0", 1.0)  # a repeated report counts once: a free place, and a new one
    assert begun(intake, 1.0) == [f"s{int(FIRST_LIMIT) + 1}", f"s{int(FIRST_LIMIT) + 2}"]


def test_the_limit_doubles_each_round_until_an_acquisition_is_slow() -> None:
    intake, sizes, now = taking(500), [], 0.0
    for took_s in (0.01, 0.01, 5.0, 0.01, 0.01):
        handles = begun(intake, now)
        sizes.append(len(handles))
        now += took_s
        for handle in handles:
            intake.there(handle, now)
    assert sizes[:3] == [FIRST_LIMIT, 2 * FIRST_LIMIT, 4 * FIRST_LIMIT]
    assert sizes[3] <= sizes[2] and sizes[4] <= sizes[3] + 1


def test_a_withdrawn_seat_does_not_count_against_the_limit() -> None:
    intake = taking(20)
    passed_by = [intake.next() for _ in range(20)]
    assert all(passed_by) and intake.next() is None


def test_clear_returns_the_waiting_seats() -> None:
    intake = taking(10)
    begun(intake, 0.0)
    waiting = [f"s{number}" for number in range(int(FIRST_LIMIT), 10)]
    assert [wanted.handle for wanted in intake.clear()] == waiting
    assert intake.clear() == [] and begun(intake, 0.0) == []
