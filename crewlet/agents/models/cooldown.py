"""Decides how long a failed model is skipped in favour of the next one. No I/O."""

from typing import Final

from msgspec import Struct

from crewlet.agents.models.reply import ModelError
from crewlet.turns.outages.rules import (
    FIRST_WAIT_S,
    LONGEST_ASKED_S,
    LONGEST_FREE_S,
    LONGEST_SETUP_S,
)

FALLS_BACK: Final = ("outage", "setup", "broken", "rejected")
"""The kinds of error after which the next model is asked."""

OF_ONE_REQUEST: Final = ("broken", "rejected")
"""The kinds that say nothing about the model's next request."""


class Cooldown(Struct, frozen=True):
    """The last error of a model, its backoff, and the time of its next try."""

    error: ModelError
    backoff_s: float
    until: float


def cooldown_after(before: Cooldown | None, error: ModelError, now: float) -> Cooldown:
    """Skip a model for its `Retry-After`, and at least for a backoff that doubles."""
    if error.kind == "setup":
        return Cooldown(error, FIRST_WAIT_S, now + LONGEST_SETUP_S)
    backoff_s = FIRST_WAIT_S
    if before is not None:  # requests that were running together count as one failure
        backoff_s = min(LONGEST_FREE_S, before.backoff_s * (2 if now >= before.until else 1))
    wait_s = max(backoff_s, min(error.retry_after_s, LONGEST_ASKED_S))
    return Cooldown(error, backoff_s, now + wait_s)


def chain_error(errors: list[tuple[str, ModelError]]) -> ModelError:
    """Join the errors of all models of a chain into one. `errors` has each model's name.

    The kind comes from the first model whose set-up is right. If that model has rejected the
    request, so does the chain. Otherwise the message waits for a model to recover.
    """
    if len(errors) == 1:
        return errors[0][1]
    reason = "; ".join(f"{name}: {error.reason}" for name, error in errors)
    fix = "; ".join(f"{name}: {error.fix}" for name, error in errors if error.fix)
    waits = [error.retry_after_s for _, error in errors if error.kind == "outage"]
    usable = [error for _, error in errors if error.kind != "setup"]
    if usable and usable[0].kind in OF_ONE_REQUEST:
        is_invalid = all(error.is_invalid for error in usable)  # else another model may recover
        return ModelError(usable[0].kind, reason, fix, is_invalid=is_invalid)
    if not waits:
        secrets = dict.fromkeys(name for _, error in errors for name in error.secrets)
        return ModelError("setup", reason, fix, secrets=tuple(secrets))
    return ModelError("outage", reason, fix, min(waits))
