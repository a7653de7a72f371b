"""The lease cache: a prefix of the written rows, with the times at which sessions expire."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from actors.fleet.lease import Lease
from actors.machines.lease_cache import LeaseCache, LeaseStatus
from actors.machines.timing import TTL, Timing

TIMING = Timing()
NODES = ("a", "b")
SEATS = ("seat:s0", "seat:s1", "worker:w")
thorough = settings(derandomize=True, max_examples=300, deadline=None)

ACTS = st.tuples(
    st.sampled_from(["begin", "renew", "end", "about", "take", "release"]),
    st.sampled_from(NODES),
    st.sampled_from(SEATS),
)


def history(acts: list[tuple[str, str, str]]) -> list[Lease]:
    """Return every row that a correct store would write, in revision order."""
    rows: dict[str, Lease] = {}
    log: list[Lease] = []

    def write(row: Lease) -> None:
        log.append(replace(row, revision=len(log) + 1))
        rows[row.resource] = log[-1]

    for act, node, resource in acts:
        name = f"node:{node}"
        session, held = rows.get(name), rows.get(resource)
        stands = session is not None and not session.released
        if act == "begin" and not stands:
            epoch = (session.epoch if session else 0) + 1
            owner = f"{node}:{epoch}"
            write(Lease(resource=name, owner=owner, node=node, epoch=epoch, session=epoch))
        elif session and stands and act in ("renew", "end"):
            write(replace(session, released=act == "end"))
        elif session and stands and act == "about":
            write(replace(session, about={"leaving": "1"}))
        elif session and stands and act == "take" and free(held, rows):
            epoch = (held.epoch if held else 0) + 1
            write(
                Lease(
                    resource=resource,
                    owner=session.owner,
                    node=node,
                    epoch=epoch,
                    session=session.epoch,
                )
            )
        elif held and held.node == node and act == "release" and not free(held, rows):
            write(replace(held, released=True))
    return log


def free(held: Lease | None, rows: dict[str, Lease]) -> bool:
    """True if the row is released, or its session has ended or was replaced."""
    if held is None or held.released:
        return True
    session = rows[f"node:{held.node}"]
    return session.epoch > held.session or session.released


def cache_of(log: list[Lease], now: float = 0.0) -> LeaseCache:
    view = LeaseCache(TIMING)
    for row in log:
        view.saw(row, now)
    return view


@pytest.mark.slow
@pytest.mark.certifies(272)
@thorough
@given(st.lists(ACTS, max_size=40), st.integers(0, 40))
def test_a_seat_is_free_exactly_when_no_session_holds_it(
    acts: list[tuple[str, str, str]], most: int
) -> None:
    log = history(acts)[:most]  # any prefix
    rows = {row.resource: row for row in log}
    view = cache_of(log)
    for now, held in ((19.9, LeaseStatus.HELD), (20.0, LeaseStatus.SILENT)):
        for resource in SEATS:
            row = rows.get(resource)
            is_free = free(row, rows)
            assert view.status_of(resource, now) is (LeaseStatus.FREE if is_free else held)
            assert view.holder(resource, now) == ("" if is_free or row is None else row.node)
        for node in NODES:
            session = rows.get(f"node:{node}")
            stands = session is not None and not session.released
            assert view.is_live(node, now) == (stands and held is LeaseStatus.HELD)
            assert (session in view.to_end(now)) == (stands and held is LeaseStatus.SILENT)
            mine = [
                s.removeprefix("seat:")
                for s in SEATS
                if s.startswith("seat:") and view.holder(s, now) == node
            ]
            assert view.seats_of(node, now) == mine


@pytest.mark.slow
@thorough
@given(st.lists(ACTS, max_size=40), st.data())
def test_repeated_rows_change_nothing(
    acts: list[tuple[str, str, str]], data: st.DataObject
) -> None:
    """After a gap all rows arrive again. An old row neither replaces a newer one nor counts as a
    renewal."""
    log = history(acts)
    view = cache_of(log)
    before = (view.sessions(), view.rows(), view.next_silence())
    for row in data.draw(st.lists(st.sampled_from(log), max_size=20)) if log else []:
        assert not view.saw(row, 10.0)
    assert (view.sessions(), view.rows(), view.next_silence()) == before


@pytest.mark.slow
@thorough
@given(st.lists(ACTS, max_size=40))
def test_saw_reports_every_change_but_a_renewal(acts: list[tuple[str, str, str]]) -> None:
    view = LeaseCache(TIMING)
    known: dict[str, Lease] = {}
    for row in history(acts):
        last = known.get(row.resource)
        renewal = last is not None and replace(last, revision=row.revision) == row
        assert view.saw(row, 0.0) != (renewal and row.resource.startswith("node:"))
        known[row.resource] = row


@pytest.mark.slow
@thorough
@given(st.lists(st.tuples(st.sampled_from(NODES), st.floats(0.1, 15)), max_size=12))
def test_a_session_is_silent_a_ttl_after_it_was_last_seen_renewed(
    renewals: list[tuple[str, float]],
) -> None:
    view = LeaseCache(TIMING)
    now, revision, last = 0.0, 0, dict.fromkeys(NODES, 0.0)
    for node in NODES:
        revision += 1
        view.saw(session_of(node, revision), now)
    for node, after in renewals:
        now, revision = now + after, revision + 1
        if now < last[node] + 20:
            last[node] = now
            view.saw(session_of(node, revision), now)
    assert view.next_silence() == min(last.values()) + 20
    for node in NODES:
        assert view.is_live(node, last[node] + 19.99)
        assert not view.is_live(node, last[node] + 20)


def session_of(node: str, revision: int, **fields: object) -> Lease:
    row = Lease(
        resource=f"node:{node}",
        owner=f"{node}:1",
        node=node,
        epoch=1,
        session=1,
        revision=revision,
    )
    return replace(row, **fields)


def test_a_session_that_states_a_longer_ttl_is_waited_for() -> None:
    view = cache_of([session_of("a", 1, about={TTL: "45"})])
    assert view.is_live("a", 44.9) and not view.to_end(44.9)
    assert [lease.node for lease in view.to_end(45.0)] == ["a"]


def test_an_ended_session_is_not_ended_again() -> None:
    view = cache_of([session_of("a", 1, released=True)])
    assert view.to_end(1e9) == [] and view.next_silence() == float("inf")


def test_a_seat_with_an_unknown_session_counts_as_held() -> None:
    row = Lease(resource="seat:s", owner="x:1", node="x", epoch=1, session=1, revision=1)
    view = cache_of([row])
    assert view.status_of("seat:s", 0.0) is LeaseStatus.HELD


@pytest.mark.parametrize("epoch", [1, 6])
def test_a_seat_acquired_after_a_wipe_is_held_before_its_session_arrives(
    epoch: int,
) -> None:
    """After a wipe, epochs restart at 1, or nodes write their rows again unchanged."""
    view = cache_of([replace(session_of("a", 1), epoch=6)])
    view.saw(Lease(resource="node:a", owner="", node="a", epoch=0, session=0, revision=2), 0.0)
    later = 10 * TIMING.ttl_s
    row = Lease(resource="seat:s", owner="a:7", node="a", epoch=1, session=epoch, revision=3)
    view.saw(row, later)
    assert view.status_of("seat:s", later) is LeaseStatus.HELD
    assert view.status_of("seat:s", 2 * later) is LeaseStatus.HELD
    view.saw(replace(session_of("a", 4), epoch=epoch, session=epoch), 2 * later)
    assert view.status_of("seat:s", 2 * later) is LeaseStatus.HELD
    view.saw(replace(session_of("a", 5), epoch=epoch, session=epoch, released=True), 2 * later)
    assert view.status_of("seat:s", 2 * later) is LeaseStatus.FREE


@pytest.mark.parametrize("known", [{"epoch": 6}, {"epoch": 1, "released": True}])
def test_a_session_row_older_than_the_seats_row_does_not_free_it_for_a_ttl(
    known: dict[str, int],
) -> None:
    """The cache missed both the wipe and the reboot. The known session ended before the seat was
    acquired under a new one, whose epoch restarted at 1."""
    view = cache_of([replace(session_of("a", 2), **known)])
    row = Lease(resource="seat:s", owner="a:7", node="a", epoch=1, session=1, revision=5)
    later = 10 * TIMING.ttl_s
    view.saw(row, later)
    assert view.status_of("seat:s", later) is LeaseStatus.SILENT
    assert view.holder("seat:s", later) == "a"
    view.saw(session_of("a", 4), later + 1)
    assert view.status_of("seat:s", later + 1) is LeaseStatus.HELD


def test_a_zombies_claim_is_free_after_a_ttl_or_a_renewal_of_the_next_session() -> None:
    """The claim was written after its session had ended."""
    row = Lease(resource="seat:s", owner="a:1", node="a", epoch=1, session=1, revision=5)
    after = replace(session_of("a", 4), epoch=2, session=2)
    view = cache_of([after, row])
    assert view.status_of("seat:s", TIMING.ttl_s - 0.1) is LeaseStatus.SILENT
    assert view.status_of("seat:s", TIMING.ttl_s) is LeaseStatus.FREE
    view = cache_of([after, row])
    view.saw(replace(after, revision=6), 5.0)
    assert view.status_of("seat:s", 5.0) is LeaseStatus.FREE
