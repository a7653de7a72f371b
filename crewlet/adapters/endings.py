"""The ways in which a framework's run ends without an answer. No I/O."""

from collections.abc import Mapping
from typing import Final, Literal, assert_never

from crewlet.agents.models.answers.finish import broken_off, finish_of, fix_for
from crewlet.agents.models.ending import RequestEnd
from crewlet.turns.contract.outcomes import raised

type Kind = Literal["blocked", "declined", "limit", "mistake", "broken"]
"""Why a run has ended without an answer.

- `blocked`: a guardrail has tripped. It is not retried, because the guardrail might then let it
  pass.
- `declined`: the model or its provider has refused. It is not retried.
- `limit`: the run has reached one of its limits. It is not retried.
- `mistake`: the model has erred, as with an invalid call. It is retried.
- `broken`: the answer broke off. It is retried.
"""

CUT: Final = "the model's answer was cut off at its length limit; shorten it, or raise `max_tokens`"
EMPTY: Final = "the answer is empty"
CUT_CALL: Final = "the model's call was cut off, or is no valid JSON"


class NoAnswer(Exception):
    """A framework's run has ended without an answer.

    If the error has ended a model request, `request` has the usage to charge for that.
    """

    def __init__(self, kind: Kind, reason: str, request: RequestEnd | None = None) -> None:
        super().__init__(reason)
        self.kind = kind
        self.reason = reason
        self.request = request


def check_answer(reason: str | None, *, has_calls: bool) -> None:
    """Raise NoAnswer unless the framework may get an answer with this finish reason.

    Prose that is cut or declined passes, because the agent's own code may deal with it.
    `check_last` refuses it as the run's output."""
    match finish := finish_of(reason):
        case "broken":
            raise broken(reason)
        case "declined" if has_calls:
            raise declined(reason)
        case "cut" if has_calls:  # LangChain would complete the JSON and make the call
            raise NoAnswer("mistake", CUT_CALL)
        case "whole" | "cut" | "declined":
            return
        case _:
            assert_never(finish)


def check_last(reason: str | None, request: RequestEnd | None = None) -> None:
    """Raise NoAnswer unless an answer with this finish reason may be the run's output."""
    match finish := finish_of(reason):
        case "broken":
            raise broken(reason, request)
        case "declined":
            raise declined(reason, request)
        case "cut":
            raise NoAnswer("mistake", CUT, request)
        case "whole":
            return
        case _:
            assert_never(finish)


def broken(reason: str | None, request: RequestEnd | None = None) -> NoAnswer:
    text = "; ".join(filter(None, (broken_off(reason), fix_for(reason))))
    return NoAnswer("broken", text, request)


def declined(reason: str | None, request: RequestEnd | None = None) -> NoAnswer:
    return NoAnswer("declined", f"the model declined to answer: {reason}", request)


def by_class(error: Exception, kinds: Mapping[str, Kind | None]) -> NoAnswer | None:
    """Return the NoAnswer for the error's nearest class in `kinds`, or None.

    Classes are given by name, because some are in optional packages or only in some versions.
    """
    names = (one.__name__ for one in type(error).__mro__)
    kind = next((kinds[name] for name in names if name in kinds), None)
    reason = raised(error).reason.partition(", body:\n")[0]  # pydantic-ai appends the response
    return None if kind is None else NoAnswer(kind, reason)
