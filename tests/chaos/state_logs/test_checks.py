"""Each check of the run finds its violation, and a sound history has none."""

import pytest
from msgspec.structs import replace

from crewlet.testing.statelog.history import Call
from tests.chaos.state_logs.checks import judge
from tests.chaos.state_logs.seen import Effect, Read, Seen, Woken, Write

TITLE = "title /work/ENG-1"


def write(tag, seq=0, outcome="applied"):
    offsets = [(1, seq)] if seq else []
    return Write(
        log="tracker", kind="set", tag=tag, op_id=tag, outcome=outcome, offsets=offsets, acked=seq
    )


def read(value, seq, level="stale", **more):
    return Read(
        log="tracker", key=TITLE, value=value, asked=level, level=level, offset=(1, seq), **more
    )


def effect(tag, seq):
    return Effect("tracker", (1, seq), tag, TITLE, tag)


def sound():
    return Seen(
        calls=[Call(key=TITLE, action="set", value="a", began=0, ended=1)],
        writes=[write("a", 1), write("b", 3), write("c", 0, "open"), write("d", 0, "no_effect")],
        reads=[read("a", 2), read("b", 3, "linearizable", began=4, at_least=(1, 3))],
        effects=[
            effect("a", 1),
            Effect("tracker", (1, 1), "", "assignee /work/ENG-1", "dev"),
            effect("b", 3),
            effect("c", 5),
        ],
        item_keys=["ENG-1", "ENG-2"],
        woken=[Woken(turn, "dev", (1, 1), (1, 1), "dev") for turn in ("killed", "completed")],
        completed={"completed"},
        digests=[("tracker", (1, 3), {"n1": "x", "n2": "x"})],
    )


def test_a_sound_history_has_no_violation():
    assert judge(sound()) == {}


@pytest.mark.parametrize(
    ("kind", "field", "added"),
    [
        ("not linearizable", "calls", Call(key=TITLE, action="read", began=2, ended=3)),
        ("not linearizable", "reads", read("a", 2, "linearizable", began=4)),
        ("older than min_position", "reads", read("a", 2, at_least=(1, 3))),
        ("other level", "reads", replace(read("a", 2), asked="session")),
        ("not a prefix", "reads", read("b", 2)),
        ("different digests", "digests", ("pages", (1, 1), {"n1": "x", "n2": "y"})),
        ("acknowledged write missing", "writes", write("e", 7)),
        ("took effect twice", "effects", effect("b", 7)),
        ("took effect twice", "effects", effect("c", 7)),
        ("refused write took effect", "effects", effect("d", 7)),
        ("gap in the item numbers", "item_keys", "ENG-4"),
        ("not woken", "effects", Effect("tracker", (1, 7), "", "assignee /work/ENG-2", "dev")),
        ("woken twice", "woken", Woken("completed", "dev", (1, 1), (1, 1), "dev")),
        ("turn did not see its change", "woken", Woken("killed", "dev", (1, 1), (1, 0), "dev")),
    ],
)
def test_a_violation_is_found(kind, field, added):
    seen = sound()
    getattr(seen, field).append(added)
    assert list(judge(seen)) == [kind]
