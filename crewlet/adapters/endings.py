"""The ways in which a framework's run ends for good without an answer. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal, TypeAlias

from crewlet.turns.contract.outcomes import raised

Kind: TypeAlias = Literal["blocked", "declined", "limit"]
"""`blocked` by a guardrail, `declined` by the model or its provider, or at a `limit` of the run."""

CUT: Final = "the model's answer was cut off at its length limit; raise the agent's `max_tokens`"

LABEL_TOKENS: Final = 5
"""A limit up to this leaves no room for a sentence, so its purpose is to cut."""

_CUT: Final = ("length", "max_tokens")
_DECLINED: Final = ("content_filter", "refusal", "safety")


class NoAnswer(Exception):
    """The turn must not be tried again: that costs money, and a guardrail may give way."""

    def __init__(self, kind: Kind, reason: str) -> None:
        super().__init__(reason)
        self.kind = kind
        self.reason = reason


def is_whole(finish_reason: str | None) -> bool:
    return finish_reason not in (*_CUT, *_DECLINED)


def check_answer(
    output: object, finish_reason: str | None, *, may_be_empty: bool, limit: int | None = None
) -> None:
    """Raise NoAnswer for a last answer that a framework has let pass although it is none.

    `limit` is the request's `max_tokens`."""
    if finish_reason in _CUT and not _is_label(output, limit):
        raise NoAnswer("limit", CUT)
    if finish_reason in _DECLINED:
        raise NoAnswer("declined", f"the model declined to answer: {finish_reason}")
    if isinstance(output, str) and not output.strip() and not may_be_empty:
        raise NoAnswer("limit", "the model said nothing")


def _is_label(output: object, limit: int | None) -> bool:
    return limit is not None and limit <= LABEL_TOKENS and len(str(output).split()) == 1


def by_class(error: Exception, kinds: Mapping[str, Kind | None]) -> NoAnswer | None:
    """The error's nearest class in `kinds` decides. It goes by names, because some classes are in
    optional packages, or only in some versions."""
    names = (one.__name__ for one in type(error).__mro__)
    kind = next((kinds[name] for name in names if name in kinds), None)
    reason = raised(error).reason.partition(", body:\n")[0]  # pydantic-ai appends the response
    return None if kind is None else NoAnswer(kind, reason)
