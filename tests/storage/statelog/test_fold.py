"""The apply table, on the real tables."""

import dataclasses
from datetime import timedelta
from random import Random

import apsw
import msgspec
import pytest
from msgspec import Raw
from msgspec.structs import replace

from crewlet.storage.statelog import envelope, schema, scope
from crewlet.storage.statelog.copy import transaction
from crewlet.storage.statelog.copy.decisions import EVICT
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.operation_id import age, derived_op_id, lowest_since, new_op_id, parse
from crewlet.storage.statelog.own_records import Eviction, Generation
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import ReadRefused, WriteRefused
from crewlet.testing.statelog import DomainTester
from crewlet.testing.statelog.registers import (
    ADD,
    BUMP,
    GET,
    LIMIT,
    LIST,
    MULTIPLY,
    OLD_REGISTERS,
    PURGE,
    REGISTERS,
    SET,
    Amount,
    Key,
    Under,
)

pytestmark = pytest.mark.slow

STREAM = REGISTERS.stream


@pytest.fixture
def copy():
    return DomainTester(REGISTERS)


def offer(copy, record):
    return copy.append_bytes(record.subject, envelope.encode(record))


def evict(copy, node, evicted=True):
    copy.append(replace(copy.propose(EVICT, Eviction(node, evicted)), node="admin"))


def generation_record(copy, body):
    record = copy.propose(EVICT, Eviction("x", True))
    return replace(record, kind="generation", body=Raw(msgspec.json.encode(body)))


def with_apply(apply):
    return dataclasses.replace(REGISTERS, apply=apply)


@pytest.mark.certifies(243)
def test_positions_order_by_generation_and_never_across_logs():
    assert Position("A", 1, 900) < Position("A", 2, 1) <= Position.parse("A@2:1")
    with pytest.raises(ValueError, match="different logs"):
        assert Position("A", 1, 1) < Position("B", 1, 2)


def test_an_operation_id_carries_its_time_and_sorts_by_it(copy):
    op_id = new_op_id(copy.now, Random(1), "create")
    found = parse(op_id)
    assert found.step == "create"
    assert age(op_id, copy.now + timedelta(days=2)) == timedelta(days=2)
    assert lowest_since(found.at_us) < op_id < lowest_since(found.at_us + 1000)
    assert derived_op_id(copy.now, "a", "bc") == derived_op_id(copy.now, "a", "bc")
    assert derived_op_id(copy.now, "a", "bc") != derived_op_id(copy.now, "ab", "c")
    for bad in ("", "x", op_id.upper(), f"{op_id} ", f"{op_id}\n", f"{op_id}/x"):
        with pytest.raises(ValueError, match="not an operation id"):
            parse(bad)


@pytest.mark.parametrize(
    ("path", "meets"),
    [("a", True), ("a/b", True), ("a/b/c", True), ("a/bc", False), ("a/b0", False), ("ab", False)],
)
def test_scopes_meet_above_and_below_only(path, meets):
    new = DomainTester(REGISTERS)
    new.write(MULTIPLY, Amount("a/b"))
    tables = new.replayed(OLD_REGISTERS).tables
    assert scope.meet([path], ["a/b"]) is meets
    assert schema.meets_retained(tables, [path]) is meets
    assert (schema.incomplete(tables, STREAM, [path]) is not None) is meets


def test_of_two_records_with_one_base_the_second_is_dropped(copy):
    first, second = copy.propose(ADD, Amount("a", 1)), copy.propose(ADD, Amount("a", 2))
    assert [copy.append(one).verdict for one in (first, second)] == ["apply", "raced"]
    assert copy.read(GET, Key("a")) == 1
    assert schema.touched(copy.tables, "a") == (1, 1)
    assert schema.on_log(copy.tables, first.subject) == (1, 2)


def test_a_record_that_lost_a_race_makes_no_other_lose(copy):
    first, loser = copy.propose(ADD, Amount("a", 1)), copy.propose(ADD, Amount("a", 2))
    copy.append(first)
    third = copy.propose(ADD, Amount("a", 4))
    assert [copy.append(one).verdict for one in (loser, third)] == ["raced", "apply"]


def test_a_copy_of_a_record_is_skipped_also_after_its_ledger_entry_has_expired(copy):
    record = copy.propose(BUMP, Amount("a"))
    copy.append(record)
    copy.now += timedelta(days=29)
    assert copy.append(record).verdict == "copy"
    copy.now += timedelta(days=3)
    assert copy.append(record).verdict == "expired"
    assert schema.ledger(copy.tables, record.op) is None
    assert copy.read(GET, Key("a")) == 1


def test_a_rejection_undoes_its_rows_and_is_repeated_from_the_ledger():
    def apply(tables, stored):
        REGISTERS.apply(tables, stored)
        raise Rejected("no", "not today", day=3)

    copy = DomainTester(with_apply(apply))
    op_id = derived_op_id(copy.now, "x")
    for _ in range(2):
        with pytest.raises(Rejected, match="not today") as raised:
            copy.write(SET, Amount("a"), op_id=op_id)
        assert (raised.value.reason, raised.value.details) == ("no", {"day": 3})
    assert (copy.read(LIST, Under()), len(copy.log)) == ({}, 1)


@pytest.mark.parametrize("writes_first", [True, False])
def test_a_rejection_within_a_batch_undoes_only_its_own_record(copy, writes_first):
    def apply(tables, stored):
        if stored.position.seq % 2:
            return REGISTERS.apply(tables, stored)
        if writes_first:
            REGISTERS.apply(tables, stored)
        raise Rejected("no", "not this one")

    for key in "aabca":
        copy.write(BUMP, Amount(key))
    other = copy.replayed(with_apply(apply))
    assert other.read(LIST, Under()) == {"a": 2, "b": 1}
    verdicts = [row[0] for row in other.tables.all("SELECT verdict FROM log_ledger ORDER BY seq")]
    assert verdicts == ["applied", "rejected", "applied", "rejected", "applied"]


def test_a_record_decided_before_an_eviction_never_counts_after_it(copy):
    late = copy.propose(BUMP, Amount("a"))
    evict(copy, "tester")
    assert copy.append(late).verdict == "evicted"
    evict(copy, "tester", False)
    assert copy.append(late).verdict == "raced"
    assert copy.write(BUMP, Amount("a")).result == {"value": 1}


def test_a_deletion_mark_drops_later_records(copy):
    late = copy.propose(BUMP, Amount("a"))
    copy.write(PURGE, Key("a"))
    assert copy.append(late).verdict == "deleted"
    with pytest.raises(WriteRefused, match="deleted"):
        copy.write(SET, Amount("a"))


@pytest.mark.parametrize(("abandons", "verdict"), [((), "overtaken"), ((1,), "abandoned")])
def test_a_record_of_an_earlier_generation_is_dropped(copy, abandons, verdict):
    copy.write(SET, Amount("a"))
    late = copy.propose(BUMP, Amount("a"))
    copy.append(generation_record(copy, Generation(2, (1, 1), abandons)))
    assert copy.append(late).verdict == verdict
    assert copy.write(ADD, Amount("a")).position == Position(STREAM, 2, 4)


def test_a_copy_stops_at_a_generation_that_continues_other_rows(copy):
    copy.write(SET, Amount("a"))
    assert offer(copy, generation_record(copy, Generation(2, (1, 0)))).foreign
    assert offer(copy, replace(copy.propose(BUMP, Amount("a")), gen=2)).foreign
    assert copy.position.offset == (1, 1)


@pytest.mark.parametrize(("command", "args"), [(PURGE, Key("a")), (EVICT, Eviction("b", True))])
def test_a_gate_of_an_unknown_version_halts(copy, command, args):
    batch = offer(copy, replace(copy.propose(command, args), v=9))
    assert "version 9" in batch.halted
    assert (batch.checkpoint.seq, batch.checkpoint.retained) == (0, 0)


@pytest.mark.certifies(262, 263, 264)
def test_a_retained_record_costs_only_its_scope(copy):
    copy.write(MULTIPLY, Amount("x/a", 3))
    copy.write(ADD, Amount("x/a"))
    copy.write(SET, Amount("y/a", 7))
    old = copy.replayed(OLD_REGISTERS)
    with pytest.raises(ReadRefused, match="deferred:"):
        old.read(GET, Key("x/a"))
    with pytest.raises(WriteRefused, match="deferred"):
        old.write(SET, Amount("x/a"))
    assert old.answer(LIST, Under("y")).complete
    answer = old.answer(LIST, Under())
    assert (answer.value, answer.complete) == ({"y/a": 7}, False)
    assert msgspec.to_builtins(answer.incomplete) == {
        "records": 2,
        "from": {"stream": STREAM, "generation": 1, "seq": 1},
        "scope": ("x",),
        "version": 2,
        "direction": "unknown",
    }


@pytest.mark.certifies(263)
def test_an_unreadable_envelope_blocks_the_whole_domain(copy):
    later = copy.propose(SET, Amount("b"))
    data = msgspec.json.encode({"v": 2, "op": later.op, "scope": {"new": "form"}})
    copy.append_bytes("crewlet.LOG.registers.register.a", data)
    assert copy.append(later).verdict == "retain"
    for question, args in ((GET, Key("c")), (LIST, Under())):
        with pytest.raises(ReadRefused, match="deferred_scope_unknown"):
            copy.read(question, args)


def test_a_build_that_can_read_the_envelope_applies_all_that_waited(copy, monkeypatch):
    evict(copy, "tester")
    evict(copy, "tester", False)
    for command, key in ((BUMP, "a"), (ADD, "b")):
        copy.write(command, Amount(key))
    decode, first = envelope.decode, copy.log[1].body
    with monkeypatch.context() as patch:
        patch.setattr(envelope, "decode", lambda data: None if data == first else decode(data))
        old = copy.replayed()
    assert schema.checkpoint(old.tables).retained == 3
    old.upgrade(REGISTERS)
    assert old.digest() == copy.digest()


@pytest.mark.parametrize(
    "statement", ["SELECT no_such_column", "INSERT OR ROLLBACK INTO register VALUES ('x', NULL)"]
)
def test_a_record_whose_apply_raises_is_retained_and_the_batch_goes_on(copy, statement):
    def buggy(tables, stored):
        applied = REGISTERS.apply(tables, stored)
        if stored.position.seq == 2:
            tables.execute(statement)
        return applied

    for key in "abcb":
        copy.write(ADD, Amount(key))
    other = copy.replayed(with_apply(buggy))
    assert other.read(LIST, Under()) == {"a": 1, "c": 1}
    assert "raised" in schema.checkpoint(other.tables).retained_because
    other.upgrade(REGISTERS)
    assert other.digest() == copy.digest()


def test_an_error_of_the_disk_rolls_the_batch_back_and_retains_nothing(copy):
    def failing(tables, stored):
        if stored.position.seq == 2:
            raise apsw.FullError("database or disk is full")
        return REGISTERS.apply(tables, stored)

    for key in "ab":
        copy.write(ADD, Amount(key))
    other = DomainTester(with_apply(failing))
    empty = other.digest()
    with pytest.raises(apsw.FullError):
        transaction.apply_batch(other.db, other.domain, copy.log)
    assert (other.digest(), other.position.seq) == (empty, 0)


def test_a_transaction_ends_at_its_row_or_time_limit(copy, monkeypatch):
    for key in "abcdef":
        copy.write(ADD, Amount(key))
    other = DomainTester(REGISTERS)
    assert transaction.apply_batch(other.db, REGISTERS, copy.log, lambda: True).records == 1
    monkeypatch.setattr(transaction, "MAX_ROWS", 4)
    assert transaction.apply_batch(other.db, REGISTERS, copy.log[1:]).records == 2


def test_a_retained_copy_of_an_old_operation_is_still_a_copy_after_weeks(copy):
    record = copy.propose(BUMP, Amount("a"))
    copy.append(record)
    copy.write(MULTIPLY, Amount("a", 2))
    copy.append(record)
    copy.now += timedelta(days=60)
    copy.write(SET, Amount("b"))
    old = copy.replayed(OLD_REGISTERS)
    old.upgrade(REGISTERS)
    assert (old.read(GET, Key("a")), old.digest()) == (2, copy.digest())


def random_log(random):
    """Late, repeated and reused records of several nodes, with gates between them."""
    copy, proposed = DomainTester(REGISTERS), []
    for _ in range(50):
        key, node = random.choice(["a", "a/b", "c", "d", "e"]), random.choice("xyz")
        command = random.choices([ADD, BUMP, MULTIPLY, PURGE, EVICT], [6, 6, 2, 0.4, 1])[0]
        args = {PURGE: Key(key), EVICT: Eviction(node, random.random() < 0.5)}.get(
            command, Amount(key, random.choice([1, 2, 3, LIMIT]), "dev")
        )
        try:
            record = replace(copy.propose(command, args), node=node)
        except WriteRefused:
            continue
        if command is EVICT:
            copy.append(replace(record, node="admin"))
            continue
        if proposed and random.random() < 0.15:
            record = replace(record, op=random.choice(proposed).op)
        proposed.append(record)
        copy.now += timedelta(days=random.choice([0] * 8 + [4, 20]))
        copy.append(random.choice(proposed[-3:] + [record] * 3))
    return copy


@pytest.mark.certifies(221, 263)
def test_a_copy_that_retained_records_ends_with_the_same_rows_once_upgraded():
    retained = 0
    for seed in range(40):
        new = random_log(Random(seed))
        old = new.replayed(OLD_REGISTERS)
        retained += schema.checkpoint(old.tables).retained
        old.upgrade(OLD_REGISTERS)
        old.upgrade(REGISTERS)
        assert (old.digest(), old.wakes()) == (new.digest(), new.wakes()), seed
        assert new.replayed().digest() == new.digest(), seed
    assert retained > 400


@pytest.mark.parametrize("build", [REGISTERS, OLD_REGISTERS], ids=["new", "old"])
def test_a_batch_reports_the_checkpoint_that_is_in_the_file(build):
    for seed in range(5):
        copy = DomainTester(build)
        for entry in random_log(Random(seed)).log:
            batch = transaction.apply_batch(copy.db, build, [entry])
            assert batch.checkpoint == schema.checkpoint(copy.tables), (seed, entry.seq)
        batch = transaction.apply_retained(copy.db, REGISTERS)
        assert batch.checkpoint == schema.checkpoint(copy.tables), seed


def test_a_file_runs_the_statements_that_a_later_build_has_added(copy):
    copy.write(SET, Amount("a"))
    added = (*REGISTERS.schema, "ALTER TABLE register ADD COLUMN note TEXT")
    for _ in range(2):
        copy.upgrade(dataclasses.replace(REGISTERS, schema=added))
    assert copy.tables.all("SELECT * FROM register") == [("a", 1, None)]
    with pytest.raises(schema.UnusableFile, match="newer version"):
        copy.upgrade(REGISTERS)
