"""Every node gives a record of a state log the same verdict, and applies an operation once."""

import pytest
from msgspec import Raw
from msgspec.structs import replace

from crewlet.storage.statelog import verdicts
from crewlet.storage.statelog.envelope import Envelope
from crewlet.storage.statelog.operation_id import DAY_US, LEDGER_US, derived_op_id, time_of
from crewlet.storage.statelog.own_records import VOID
from crewlet.storage.statelog.verdicts import HOUR_US, Facts, LedgerEntry
from crewlet.testing.statelog.domain_tester import TESTER
from tests.inbound.inbound_bench import START

OP = derived_op_id(START)
AT_US = time_of(OP)
RECORD = Envelope(
    v=1,
    kind="set",
    subject="a",
    scope=("a",),
    op=OP,
    bases={"a": (2, 3), "b": (0, 0)},
    gen=2,
    node="n1",
    by=TESTER,
    body=Raw(b"{}"),
    seen=(2, 5),
)
FACTS = Facts(generation=2, at_us=AT_US, admitted=(2, 5), touched={"a": (2, 3)})


def ledger(verdict, seq):
    return {"ledger": LedgerEntry((2, seq), "a", "", verdict, b"")}


IN_ORDER = [
    ({"generation": 1}, "foreign"),
    ({"scope_unknown": True, "own_gate": True}, "halt"),
    ({"scope_unknown": True, "own_gate": False}, "retain"),
    ({"generation": 3, "abandoned": True}, "abandoned"),
    ({"generation": 3}, "overtaken"),
    ({"evicted": True}, "evicted"),
    ({"deleted": True}, "deleted"),
    ({"readable": False, "gate": True}, "halt"),
    ({"readable": False, "gate": False}, "retain"),
    ({"meets_retained": True, "own_gate": True}, "halt"),
    ({"meets_retained": True, "gate": True}, "retain"),
    ({"at_us": AT_US + LEDGER_US + 1}, "expired"),
    (ledger("applied", 4), "copy"),
    (ledger("rejected", 6), "copy"),
    (ledger("void", 6), "raced"),
    ({"admitted": (2, 6)}, "raced"),
    ({"touched": {"a": (2, 3), "b": (2, 6)}}, "raced"),
    ({"touched": {}}, "raced"),
    (ledger("void", 5), "apply"),
    ({"at_us": AT_US + LEDGER_US}, "apply"),
]


def test_each_obstacle_stops_a_record_alone_and_outranks_the_later_ones():
    together = FACTS
    for facts, verdict in reversed(IN_ORDER):
        together = replace(together, **facts)
        assert verdicts.judge(RECORD, replace(FACTS, **facts)) == verdict, facts
        assert verdicts.judge(RECORD, together) == verdict, facts
    assert verdicts.judge(replace(RECORD, op="of a later version"), FACTS) == "retain"


@pytest.mark.parametrize(
    ("verdict", "meets", "bases", "is_kept"),
    [
        ("retain", False, {}, True),
        ("evicted", True, RECORD.bases, True),
        ("evicted", True, {}, False),
        ("evicted", False, RECORD.bases, False),
        ("foreign", True, RECORD.bases, False),
    ],
)
def test_an_older_node_keeps_what_it_will_need_after_its_upgrade(verdict, meets, bases, is_kept):
    facts = replace(FACTS, meets_retained=meets)
    assert verdicts.is_retained(replace(RECORD, bases=bases), verdict, facts) == is_kept


def test_a_kept_record_holds_back_all_that_shares_something_with_it():
    other = replace(RECORD, subject="x", scope=("x",), bases={}, op=derived_op_id(START, 2))

    def meet(a, b):
        return not set(verdicts.footprint(a)).isdisjoint(verdicts.footprint(b))

    assert not meet(RECORD, other)
    for shared in ({"subject": "a"}, {"scope": ("b",)}, {"op": OP}, {"op": OP, "kind": VOID}):
        assert meet(RECORD, replace(other, **shared)), shared
    assert not meet(replace(RECORD, kind=VOID), replace(other, kind=VOID, subject="a"))


def test_an_operation_is_remembered_a_day_longer_than_it_can_be_repeated():
    forgotten_at = AT_US + LEDGER_US + DAY_US
    assert {verdicts.forget_before(forgotten_at + us) for us in (0, HOUR_US - 1)} == {AT_US}
