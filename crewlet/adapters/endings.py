"""The ways in which a framework's run ends without an answer. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Literal, TypeAlias, assert_never

from crewlet.agents.models.answers.finish import broken_off, finish_of
from crewlet.agents.models.ending import Ending
from crewlet.turns.contract.outcomes import raised

Kind: TypeAlias = Literal["blocked", "declined", "limit", "slip", "broken"]
"""`blocked` by a guardrail, `declined` by the model or its provider, or at a `limit` of the run.
Only a `slip` of the model and an answer that is `broken` are tried again: a guardrail may give way,
and the others would recur."""

CUT: Final = "the model's answer was cut off at its length limit"
EMPTY: Final = "the answer is empty"
CUT_CALL: Final = "the model's call was cut off, or is no valid JSON"


class NoAnswer(Exception):
    """`request` is what the request counts that this error has ended, if it has ended one."""

    def __init__(self, kind: Kind, reason: str, request: Ending | None = None) -> None:
        super().__init__(reason)
        self.kind = kind
        self.reason = reason
        self.request = request


def check_answer(reason: str | None, *, has_calls: bool) -> None:
    """Raise NoAnswer unless the framework may get an answer with this finish reason.

    Prose that is cut or declined passes, because the agent's own code may deal with it."""
    match finish := finish_of(reason):
        case "broken":
            raise NoAnswer("broken", broken_off(reason))
        case "declined" if has_calls:
            raise declined(reason)
        case "cut" if has_calls:  # LangChain completes half a call's JSON
            raise NoAnswer("slip", CUT_CALL)
        case "whole" | "cut" | "declined":
            return
        case _:
            assert_never(finish)


def declined(reason: str | None) -> NoAnswer:
    return NoAnswer("declined", f"the model declined to answer: {reason}")


def by_class(error: Exception, kinds: Mapping[str, Kind | None]) -> NoAnswer | None:
    """The error's nearest class in `kinds` decides. It goes by names, because some classes are in
    optional packages, or only in some versions."""
    names = (one.__name__ for one in type(error).__mro__)
    kind = next((kinds[name] for name in names if name in kinds), None)
    reason = raised(error).reason.partition(", body:\n")[0]  # pydantic-ai appends the response
    return None if kind is None else NoAnswer(kind, reason)
