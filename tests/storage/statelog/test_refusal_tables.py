"""The tables of refusals, surfaces and domains, and the guide that is made from them.

`python -m tests.storage.statelog.test_refusal_tables` rewrites the guide's tables."""

import re
from pathlib import Path

import pytest
from msgspec.structs import replace

from crewlet.errors import NodeRefused
from crewlet.features.knowledge.vectors import feature as vectors
from crewlet.features.spending.usage import feature as usage
from crewlet.node.features import logs_of
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.floors import Floors
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import (
    READ_REFUSALS,
    TWINS,
    WRITE_REFUSALS,
    BadParams,
    ReadRefused,
    WriteRefused,
    refusal_from,
    retry_delay_s,
)
from crewlet.storage.statelog.register import NoBarrier, checked_register
from crewlet.storage.statelog.surfaces import resolve

GUIDE = Path(__file__).parents[3] / "docs/reference/errors.md"


def with_tables(guide):
    for name, table in (("reads", READ_REFUSALS), ("writes", WRITE_REFUSALS)):
        lines = ["| Code | Cause | What to do | Retry after |", "|---|---|---|---|"]
        shared = []
        for row in table.values():
            if table is WRITE_REFUSALS and row == READ_REFUSALS.get(row.code):
                shared.append(f"`{row.code}`")
                continue
            after = "by lag" if row.wait == "drain" else row.retry and f"{retry_delay_s(row)} s"
            lines.append(f"| `{row.code}` | {row.cause} | {row.hint} | {after or 'no'} |")
        lines += [f"| {', '.join(shared)} | As for [reads](#refused-reads). | | |"] * bool(shared)
        offset = f"<!-- refusals: {name} -->\n"
        guide, found = re.subn(rf"{offset}(\|.*\n)+", offset + "\n".join(lines) + "\n", guide)
        assert found == 1
    return guide


def test_the_guide_has_the_tables_of_the_code():
    assert GUIDE.read_text() == with_tables(GUIDE.read_text())


@pytest.mark.certifies(248, 255, 256)
def test_the_codes_and_their_delays_are_those_of_the_contract():
    def delays(table):
        return {code: retry_delay_s(row, 6.2) for code, row in table.items() if row.retry}

    shared = {"behind": 7, "below_floor": 15, "floor_unknown": 15}
    assert delays(READ_REFUSALS) == shared | {"stalled": 7, "no_quorum": 4, "broker_unreachable": 4}
    assert delays(WRITE_REFUSALS) == shared | {"eviction_unknown": 4}
    assert (len(READ_REFUSALS), len(WRITE_REFUSALS), len(TWINS)) == (14, 17, 8)
    for code in TWINS:
        read, write = READ_REFUSALS[code], WRITE_REFUSALS[code]
        assert (read.wait, read.hint, read.http) == (write.wait, write.hint, write.http)
    assert [ReadRefused("behind", "", s).retry_after_s for s in (None, 0.001)] == [4, 1]
    assert ReadRefused("too_stale", "", 3).retry_after_s is None


@pytest.mark.parametrize("kind", [ReadRefused, WriteRefused])
def test_a_refusal_survives_its_json_form(kind):
    sent = kind("behind", "it is at 3", 8.5)
    got = refusal_from(sent.as_json())
    assert (type(got), str(got), got.retry_after_s) == (kind, str(sent), 9)
    assert refusal_from({"refused": "taken", "act": "write"}) is None


def at(seq, stream="LOG"):
    return Position(stream, 1, seq)


@pytest.mark.certifies(230, 231)
@pytest.mark.parametrize(
    ("surface", "asked", "facts", "level", "overruled"),
    [
        ("seat", None, {}, "linearizable", None),
        ("seat", "session", {}, "linearizable", "session"),
        ("operator", "stale", {}, "linearizable", "stale"),
        ("operator", "linearizable", {}, "linearizable", None),
        ("command_line", None, {}, "linearizable", None),
        ("command_line", None, {"ranked": True}, "stale", None),
        ("rest", None, {"lag_known": False}, "stale", None),
        ("rest", "consistent_prefix", {}, "consistent_prefix", None),
        ("rest", "linearizable", {"ranked": True}, "stale", "linearizable"),
        ("replication", "linearizable", {}, "stale", "linearizable"),
        ("replication", None, {"lag_known": False}, "consistent_prefix", None),
    ],
)
def test_the_surface_decides_the_level(surface, asked, facts, level, overruled):
    chosen = resolve(surface, Freshness(level=asked), stream="LOG", **facts)
    assert (chosen.freshness.level, chosen.overruled) == (level, overruled)


@pytest.mark.certifies(245, 246)
def test_a_floor_only_rises_and_holds_for_seats_on_its_own_log():
    floors = Floors()
    for position in (at(7), at(5), at(99, "OTHER")):
        floors.raise_to(position)

    def needed(surface, own=None, **facts):
        asked = Freshness(min_position=own)
        return resolve(surface, asked, stream="LOG", floor=floors.of("LOG"), **facts).freshness

    assert [needed("seat", own).min_position for own in (None, at(3), at(9))] == [
        at(7),
        at(7),
        at(9),
    ]
    assert needed("seat", ranked=True) == needed("rest") == Freshness(level="stale")
    with pytest.raises(BadParams, match="another log"):
        needed("seat", at(1, "OTHER"))


@pytest.mark.certifies(233, 234, 235)
def test_each_domain_of_the_register_has_decided_on_barriers():
    register = checked_register([*(one.spec for one in logs_of()), vectors.SPEC, usage.SPEC])
    with_barrier = ["tracker", "pages", "iam", "artifacts", "artifact_data"]
    assert [name for name, spec in register.items() if spec.barrier] == with_barrier
    assert list(register)[5:] == ["vectors", "usage"]
    assert all(one.parts().domain.stream == register[one.name].stream for one in logs_of())
    for change, words in (({"barrier": None}, "neither"), ({"no_barrier": NoBarrier("")}, "both")):
        with pytest.raises(NodeRefused, match=f"tracker states {words}"):
            checked_register([replace(register["tracker"], **change)])


if __name__ == "__main__":
    GUIDE.write_text(with_tables(GUIDE.read_text()))
