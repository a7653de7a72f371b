"""The ways in which a framework's run ends without an answer. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal, TypeAlias

from crewlet.turns.contract.outcomes import raised

Kind: TypeAlias = Literal["blocked", "declined", "limit", "slip"]
"""`blocked` by a guardrail, `declined` by the model or its provider, or at a `limit` of the run.
Only a `slip` of the model is tried again: a guardrail may give way, and the others would recur."""

SLIP_ATTEMPTS: Final = 3

CUT: Final = "the model's answer was cut off at its length limit"
EMPTY: Final = "the answer is empty"

CUT_REASONS: Final = ("length", "max_tokens")
DECLINED_REASONS: Final = ("content_filter", "refusal", "safety")


class NoAnswer(Exception):
    def __init__(self, kind: Kind, reason: str) -> None:
        super().__init__(reason)
        self.kind = kind
        self.reason = reason


def by_class(error: Exception, kinds: Mapping[str, Kind | None]) -> NoAnswer | None:
    """The error's nearest class in `kinds` decides. It goes by names, because some classes are in
    optional packages, or only in some versions."""
    names = (one.__name__ for one in type(error).__mro__)
    kind = next((kinds[name] for name in names if name in kinds), None)
    reason = raised(error).reason.partition(", body:\n")[0]  # pydantic-ai appends the response
    return None if kind is None else NoAnswer(kind, reason)
