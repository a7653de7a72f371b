"""No owner takes a finished trigger for new, and a caller's id finds the first answer."""

import itertools
from types import SimpleNamespace

import pytest

from actors.delivery import Fence
from actors.fleet.lease import SeatLease, Session
from crewlet.broker.coordination.store import Conflict, NewRows
from crewlet.errors import StoreUnavailable
from crewlet.events.ids import named_id
from crewlet.turns.ledger.store import Ledger, Result, message_key, resumed_key
from tests.guards.virtual import now, virtual
from tests.inbound.inbound_bench import START

FENCE = Fence("seat:dev", 1, 1)
ONE, TWO = (named_id("dev", name) for name in "12")


class Rows:
    """A store that raises `error` from a read, and after a write."""

    def __init__(self):
        self.rows = {}
        self.reads = 0
        self.error = None

    async def get(self, bucket, key):
        self.reads += 1
        if self.error:
            raise self.error
        return SimpleNamespace(value=self.rows[key]) if key in self.rows else None

    async def create(self, bucket, key, row):
        await self.record(bucket, {key: row}, None)

    async def record(self, bucket, rows, fence):
        self.was_checked = not isinstance(rows, NewRows)
        if self.was_checked and (there := self.rows.keys() & rows.keys()):
            raise conflict(*there)
        self.rows |= rows
        if self.error:
            raise self.error


class Listed(Rows):
    async def keys(self, bucket, prefix, fence, most):
        return list(self.rows)


class TooMany(Rows):
    async def keys(self, bucket, prefix, fence, most):
        return None


def conflict(*keys):
    error = Conflict("the rows exist")
    error.keys = keys
    return error


def record(ledger, *ids, turn="t1", fence=FENCE, result=None):
    return ledger.record("dev", ids, turn_id=turn, node="n", at=START, fence=fence, result=result)


@pytest.mark.parametrize("kind", [Rows, Listed, TooMany])
@virtual
async def test_an_owner_that_saves_reads_misses_no_finished_trigger(kind):
    ledger = Ledger(store := kind())
    await record(Ledger(store), "earlier")
    for id in "abcd":
        await record(ledger, id)
    assert await ledger.worked("dev", ["new"], FENCE) == {}
    assert store.reads == store.was_checked == (kind is not Listed)
    await record(ledger, "unfenced", fence=None)
    store.error = StoreUnavailable("the reply was lost")
    with pytest.raises(StoreUnavailable):
        await record(ledger, "unconfirmed")
    store.error = None
    known = ["earlier", "a", "d", "unfenced", "unconfirmed"]
    assert list(await ledger.worked("dev", known, FENCE)) == known
    await record(ledger, *known, "new", turn="t2")
    rows = await ledger.worked("dev", [*known, "new"], FENCE)
    assert [row.turn_id for row in rows.values()] == ["t1"] * 5 + ["t2"]


@pytest.mark.parametrize("owners", ["aba", "abab", "abca", "aaba"])
@pytest.mark.parametrize("turns", [1, 3, 5])
@virtual
async def test_a_seat_that_returns_to_a_node_repeats_no_turn_from_elsewhere(owners, turns):
    store = Listed()
    nodes = {name: Ledger(store) for name in owners}
    finished = []
    for epoch, owner in enumerate(owners, 1):
        fence = Fence("seat:dev", epoch, epoch)
        for _ in range(turns):
            new = f"task {len(finished)}"
            assert list(await nodes[owner].worked("dev", [*finished, new], fence)) == finished
            await record(nodes[owner], new, fence=fence)
            finished.append(new)


@virtual
async def test_an_unexplained_conflict_is_no_completion():
    store = Rows()
    store.error = conflict("of another turn")
    with pytest.raises(StoreUnavailable):
        await record(Ledger(store), "a")


@pytest.mark.parametrize(("fence", "wait_s"), [(FENCE, 3), (None, 0)])
@virtual
async def test_an_unreadable_ledger_delays_a_turn_only_briefly(fence, wait_s):
    store = Rows()
    store.error = StoreUnavailable("no answer")
    assert (await Ledger(store).worked("dev", ["a"], fence), now()) == ({}, wait_s)


@pytest.mark.parametrize("is_resumed", [False, True])
@virtual
async def test_each_task_of_a_turn_finds_the_first_answer_which_is_stored_once(is_resumed):
    ledger, heard = Ledger(store := Rows()), []
    ledger.on_result(heard.append)
    assert await ledger.with_result("dev", ONE) is None
    ids = [ONE, TWO]
    if is_resumed:
        await record(ledger, *ids)
        assert (await ledger.with_result("dev", TWO)).event_id == TWO
        ids = list(map(resumed_key, ids))
    await record(ledger, "unnamed", *ids, result=Result("ack", "first"))
    await record(ledger, *ids, "later", result=Result("ack", "second"))
    assert [row.event_id for row in heard] == ids[:1]
    await record(ledger, *map(resumed_key, (ONE, TWO)), result=Result("ack", "third"))
    assert [(await ledger.with_result("dev", id)).result.answer for id in (ONE, TWO)] == [
        "first"
    ] * 2
    assert b"".join(store.rows.values()).count(b"first") == 1


def test_messages_without_an_identity_are_not_taken_for_one_another():
    assert (message_key(""), message_key("slack:1")) == ("", "message:slack:1")


def test_a_lease_that_may_have_a_successor_allows_nothing():
    assert not SeatLease(FENCE, Session(), 0).may_settle(0)
    for ended, leaving, epoch, at in itertools.product((0, 1), (0, 1), (1, 2), (9, 10, 19, 20)):
        lease = SeatLease(FENCE, session := Session(), 1)
        session.epoch, session.start_until, session.valid_until = epoch, 10, 20
        lease.ended |= ended
        session.leaving |= leaving
        assert lease.may_settle(at) == ((ended, epoch) == (0, 1) and at != 20)
        assert lease.may_start(at) == ((ended, leaving, epoch, at) == (0, 0, 1, 9))
