"""Describes what a person is asked to approve, such as a merge or a raised budget. No I/O.

The node's own requests are put into words. Any other tool call is shown as its JSON arguments, with
invisible characters escaped.
"""

import json
from contextlib import suppress
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.turns.runs.proposal import proposal_of
from crewlet.turns.runs.publication import publication_of

RAISE_BUDGET: Final = "item.raise_budget"
"""The tool name in a request to raise a budget. No real tool can have it, because of the dot."""

MIN_VALUE_CHARS: Final = 40
"""No value is cut below this, so that an address or a path stays readable."""


class BudgetIncrease(Struct, frozen=True):
    item: str
    from_usd: float
    to_usd: float


def action_of(tool: str, arguments: str) -> str:
    """Put one of the node's own requests into words.

    Return '' for the call of any other tool, whose arguments a person must see as they are.
    """
    if asked := publication_of(tool, arguments) or proposal_of(tool, arguments):
        return asked.action
    if more := budget_increase_of(tool, arguments):
        amounts = f"from {more.from_usd:.12g} to {more.to_usd:.12g} USD"
        return f"raise the budget of {more.item} {amounts}"
    return ""


def budget_increase_of(tool: str, arguments: str) -> BudgetIncrease | None:
    with suppress(msgspec.DecodeError):
        return msgspec.json.decode(arguments, type=BudgetIncrease) if tool == RAISE_BUDGET else None
    return None


def visible_json(value: object) -> str:
    """Encode as JSON with sorted keys, and with escapes for invisible characters."""
    text = json.dumps(value, sort_keys=True, ensure_ascii=False)
    return "".join(c if c.isprintable() else json.dumps(c)[1:-1] for c in text)


def briefly(arguments: str, most_bytes: int) -> str:
    """Cut the long values of a call, so that each argument shows. Backticks become escapes.

    The result is longer than `most_bytes` if the call has too many arguments."""
    text = arguments.replace("`", "\\u0060")
    most_chars = most_bytes
    with suppress(ValueError, RecursionError):
        value = json.loads(arguments)
        while len(text.encode(errors="replace")) > most_bytes and most_chars > MIN_VALUE_CHARS:
            most_chars = max(MIN_VALUE_CHARS, most_chars * 4 // 5)
            text = visible_json(_cut(value, most_chars)).replace("`", "\\u0060")
    return text


def _cut(value: object, most_chars: int) -> object:
    if isinstance(value, dict):
        return {name: _cut(one, most_chars) for name, one in value.items()}
    if isinstance(value, list):
        kept = [_cut(one, most_chars) for one in value[: most_chars // 10]]
        return [*kept, f"[{len(value) - len(kept)} more]"] if len(kept) < len(value) else kept
    if isinstance(value, str):
        return min(value, f"{value[:most_chars]}[{len(value) - most_chars} more]", key=len)
    return value
