"""Decides whether a writing call is made, given the turn's earlier writes. No I/O."""

import hashlib
import json
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any, Final

from msgspec import Struct, structs

from crewlet.agents.conversation.rows import Write
from crewlet.events.ids import derived_id
from crewlet.turns.contract.tool import Tool

MAX_WRITES: Final = 20
"""A model's writing calls in one turn, in all its attempts."""

MAX_CODE_WRITES: Final = 10_000
"""Those of a Python handler's own code. This limit only ends a loop that would fill the log."""

FINISHING_WRITES: Final = 5
"""The further calls with which a turn can hand in its work."""


class Make(Struct, frozen=True):
    """Make the call. `key` is that of an earlier equal call with an unknown outcome, or empty.

    `repeats` means that the tool is idempotent, so that both are one call with one approval.
    """

    key: str = ""
    repeats: bool = False


class Replay(Struct, frozen=True):
    """An earlier attempt has made this call, and the caller lacks its result: answer with that."""

    write: Write


class ReportUnknown(Struct, frozen=True):
    """An equal call may have taken effect, and the caller does not know that yet."""

    write: Write


class OverLimit(Struct, frozen=True):
    reason: str


type Decision = Make | Replay | ReportUnknown | OverLimit


def decide_write(
    tool: Tool,
    digest: str,
    writes: Collection[Write],
    was_told: Callable[[Write], bool],
    max_writes: int | None = MAX_WRITES,
    tools: Iterable[Tool] = (),
    *,
    by_code: bool = False,
) -> Decision:
    """Decide whether a writing call is made. `digest` identifies its tool and arguments.

    `was_told` says whether the caller knew an earlier write's outcome when it made this call. Calls
    of those `tools` that are private and have a limit of their own do not count towards
    `max_writes`. A call `by_code` has MAX_CODE_WRITES in its place, and is counted apart.
    """
    equal = sorted((one for one in writes if one.digest == digest), key=lambda one: one.position)
    # A caller that has a result and calls again wants a new call, as in: test, edit, test.
    known_successes = {one.key for one in equal if one.status == "succeeded" and was_told(one)}
    equal = [one for one in equal if one.key not in known_successes]
    for one in equal:
        if one.status == "succeeded" or (one.status == "failed" and not was_told(one)):
            return Replay(one)
    unknown = [one for one in equal if one.status != "failed"]
    # With the same key, the server makes the write once however often it is asked.
    if unknown and tool.idempotent:
        return Make(unknown[-1].key, repeats=True)
    # Only the caller can find out whether the write happened. Once told, it may call again.
    if unknown and not was_told(unknown[-1]):
        return ReportUnknown(unknown[-1])
    tools = list(tools)
    exempt = {one.name for one in tools if one.private and one.max_calls}
    counted = sum(one.tool not in exempt and one.by_code == by_code for one in writes)
    if by_code and max_writes is not None:
        max_writes = MAX_CODE_WRITES
    if max_writes is not None and tool.name not in exempt and counted >= max_writes:
        return OverLimit(_write_limit(max_writes, counted, tools))
    count = sum(one.tool == tool.name and one.status != "failed" for one in writes)
    if 0 < tool.max_calls <= count:
        return OverLimit(call_limit(tool))
    return Make(unknown[-1].key if unknown else "")


def in_scope(writes: Iterable[Write], step: str, *, by_code: bool) -> list[Write]:
    """Return the writes for a call inside `step`. Those that it cannot repeat lose their digest.

    A retry skips the calls of finished steps. So a call is matched only with those of its own step,
    and a call of the handler's code only with others of that code, and not with a model's.
    """
    return [
        one
        if one.step is None or (one.step, one.by_code) == (step, by_code)
        else structs.replace(one, digest="")
        for one in writes
    ]


def max_writes_for(tool: Tool, arguments: Mapping[str, Any], own_item: str) -> int:
    """Return the turn's limit of writes for this call. It is higher for a call that finishes.

    A tool with an `item_argument` gets the higher limit only for the turn's own item. `own_item` is
    the key of that item, or empty.
    """
    finishes = tool.finishes
    if tool.item_argument:
        named = str(arguments.get(tool.item_argument)).strip().upper()
        finishes = finishes and bool(own_item) and named == own_item.upper()
    return MAX_WRITES + FINISHING_WRITES if finishes else MAX_WRITES


def _write_limit(max_writes: int, counted: int, tools: Iterable[Tool]) -> str:
    reason = f"this turn has reached its limit of {max_writes} writing calls"
    left = MAX_WRITES + FINISHING_WRITES - counted
    names = sorted(
        f"{one.name} on your own item" if one.item_argument else one.name
        for one in tools
        if one.finishes
    )
    return f"{reason}; {left} more may be: {', '.join(names)}" if names and left > 0 else reason


def call_limit(tool: Tool) -> str:
    return f"this turn has reached its limit of {tool.max_calls} for calls of {tool.name}"


def call_digest(name: str, arguments: Mapping[str, Any]) -> str:
    """Identify a call by its tool and arguments, whatever the order of their keys."""
    return hashlib.sha256(json.dumps([name, arguments], sort_keys=True).encode()).hexdigest()[:32]


def idempotency_key(log_id: str, position: int, name: str) -> str:
    """A UUID for the call that is begun at this position of the log."""
    return derived_id("tool call", log_id, position, name)
