"""Whether a writing call is made again, for each thing that is known of an earlier one."""

import pytest
from msgspec.structs import replace

from crewlet.agents.calls.write_rules import (
    Make,
    OverLimit,
    call_digest,
    decide_write,
    idempotency_key,
)
from crewlet.agents.conversation.rows import Write
from crewlet.turns.contract.tool import Tool

POST = Tool(name="post", description="", parameters={}, writes=True)
TOOLS = {
    "post": POST,
    "pay": replace(POST, name="pay", max_calls=2),
    "note": replace(POST, name="note", private=True, max_calls=4),
    "draft": replace(POST, name="draft", private=True),
}


def write(position, status, key="", tool="post", digest="same"):
    return Write(position=position, tool=tool, digest=digest, arguments="", key=key, status=status)


@pytest.mark.parametrize(
    ("earlier", "plain", "idempotent"),
    [  # each earlier call has a key and a status; `!` means that the caller was told
        ("a:succeeded", "Replay a", "Replay a"),
        ("a:succeeded!", Make(), Make()),
        ("a:failed", "Replay a", "Replay a"),
        ("a:failed!", Make(), Make()),
        ("a:unknown", "ReportUnknown a", Make("a", repeats=True)),
        ("a:unknown!", Make("a"), Make("a", repeats=True)),
        ("a:unknown! a:succeeded", "Replay a", "Replay a"),
        ("a:unknown! a:succeeded!", Make(), Make()),
        ("a:unknown! a:failed!", Make("a"), Make("a", repeats=True)),
        ("a:unknown! b:unknown", "ReportUnknown b", Make("b", repeats=True)),
        ("a:succeeded! b:succeeded c:succeeded", "Replay b", "Replay b"),
    ],
)
def test_a_write_is_made_again_only_by_a_caller_who_knows_of_the_first(earlier, plain, idempotent):
    calls = earlier.split()
    writes = [write(n, one[2:].strip("!"), one[0]) for n, one in enumerate(calls)]
    writes = [write(9, "succeeded", digest="other"), *reversed(writes)]
    for tool, expected in ((POST, plain), (replace(POST, idempotent=True), idempotent)):
        found = decide_write(tool, "same", writes, lambda one: "!" in calls[one.position])
        if not isinstance(found, Make):
            found = f"{type(found).__name__} {found.write.key}"
        assert found == expected


@pytest.mark.parametrize(
    ("earlier", "status", "limit", "allowed"),
    [
        ("post post", "succeeded", 3, "post pay note draft"),
        ("post pay draft", "failed", 3, "note"),
        ("post pay draft", "succeeded", None, "post pay note draft"),
        ("pay pay", "unknown", 3, "post note draft"),
        ("pay pay", "failed", 3, "post pay note draft"),
        ("note note note note", "succeeded", 3, "post pay draft"),
    ],
)
def test_a_turn_passes_no_limit_on_its_writes(earlier, status, limit, allowed):
    writes = [write(n, status, tool=name) for n, name in enumerate(earlier.split())]
    for name, tool in TOOLS.items():
        found = decide_write(tool, "new", writes, bool, limit, TOOLS.values())
        if name in allowed:
            assert found == Make()
        else:
            assert isinstance(found, OverLimit) and "limit of" in found.reason


def test_a_call_is_known_again_and_taken_for_no_other():
    assert call_digest("post", {"a": 1, "b": 2}) == call_digest("post", {"b": 2, "a": 1})
    assert len({call_digest(name, {"a": n}) for name in TOOLS for n in (1, 2)}) == 8
    assert len({idempotency_key(log, n, "post") for log in "aab" for n in (1, 2)}) == 4
