"""Decides the outcome of a turn whose program reported an error. No I/O."""

import re
from datetime import datetime
from typing import Final, Literal

import msgspec

from crewlet.agents.models.errors import FIX_CREDIT, FIX_LIMIT, error_inside, trouble
from crewlet.agents.models.reply import ModelError
from crewlet.agents.programs import runner
from crewlet.agents.programs.preset import Preset, Report
from crewlet.agents.programs.run_folder import KILLED, LOSSES
from crewlet.common import network
from crewlet.common.wording import argument
from crewlet.turns.contract.outcomes import Interrupted, timed_out
from crewlet.turns.contract.turn import Abandon, Misconfigured, Nak, Outcome, Unavailable

RETRY_AFTER_S: Final = 30.0
"""The wait in an outage. It is longer than for an endpoint, as each try starts the program."""

FIX_PROBE: Final = (
    "a run without any mail fails too; check the account, `model`, `args` and the program's version"
)

_URL: Final = re.compile(r", url: \S+")
"""The URL that Codex appends to an error. `v1/responses` in it would match a rule of `errors`."""

_TOO_LONG: Final = re.compile(r"ran out of room", re.I)
_DECLINED: Final = re.compile(r"anthropic\.com/legal/aup|blocked due to (safety|other policy) ")
_NO_KEY: Final = re.compile(
    r"not logged in|run /login|missing environment variable|must specify the \w+_API_KEY"
    r"|authentication required|API key is missing",
    re.I,
)
_OUTAGE: Final = re.compile(
    r"ECONN|ENOTFOUND|EAI_AGAIN|ETIMEDOUT|fetch failed|error sending request|stream disconnected"
    r"|connection (refused|failed|error)|unable to connect|high demand|hit your .*limit"
    r"|usage limit",
    re.I,
)
_NETWORK_SETUP: Final = re.compile(
    r"certificate is not trusted|the CA certificates in|the proxy in \w+_proxy"  # of the gateway
    r"|self.signed certificate|local issuer certificate|invalid peer certificate",
    re.I,
)
_NO_CREDIT: Final = re.compile(r"quota exceeded\. check your plan", re.I)


def outcome_for_error(name: str, preset: Preset, report: Report) -> Outcome:
    """Return the turn's outcome for the error that the program `name` has reported.

    The error is classified like that of a model endpoint. It uses up an attempt only if this turn's
    content may have caused it, and not if the cause is an outage or a wrong setting.
    """
    reason = f"{name}: {' '.join(report.error.split())}"
    if report.at_limit:
        if report.limited_by_budget:  # the next try finds the budget full, and says until when
            return Unavailable(f"{reason}, which was the rest of a budget", 1.0)
        return at_max_cost(reason)
    if _NO_KEY.search(report.error):
        if not preset.api:
            return Misconfigured(reason, "set `api` beside `acp`, and `key`")
        fix = f"set `key`, or run `crewlet secret set {argument(preset.key_variable)}`"
        return Misconfigured(reason, fix, secrets=(preset.key_variable,))
    if _NO_CREDIT.search(report.error):  # Codex says this for no credit and for a spend limit
        return Misconfigured(reason, f"{FIX_CREDIT}, or {FIX_LIMIT}")
    if _NETWORK_SETUP.search(report.error):
        reason, _, fix = reason.partition("; ")
        return Misconfigured(reason, fix or network.FIX_TRUST)
    error = _classify(report)
    if error.kind == "setup":
        return Misconfigured(reason, error.fix)
    if error.kind == "declined":  # first, because Codex calls it a disconnected stream
        return Abandon(reason)
    if error.kind == "outage" or (not report.status and _OUTAGE.search(report.error)):
        return Unavailable(reason, RETRY_AFTER_S)
    return Nak(reason, retry=error.kind != "too_long")


def refusal_in(report: Report) -> Literal["declined", "too_long", "rejected"] | None:
    """Return how the vendor has refused the request's content, or None for any other result.

    After such a refusal, sending the same text again would probably fail too.
    """
    if report.at_limit or not report.error:
        return None
    match _classify(report).kind:
        case "declined" | "too_long" as kind:
            return kind
        case "rejected" if report.status:
            return "rejected"
    return None


def at_max_cost(reason: str) -> Outcome:
    """Return the outcome for a run that has reached `max_cost_usd`: a dead letter at once."""
    return Nak(f"{reason}; raise `max_cost_usd`, then replay the dead letter", retry=False)


def outcome_for_end(cause: str, name: str, timeout_s: float, *, monitored: bool) -> Outcome:
    """Return the outcome for a program that did not end by itself.

    `cause` is `RunFolder.cause`. `monitored` says whether a node was following the run. A run that
    was lost while no node followed it uses up no attempt.
    """
    match cause:
        case runner.DEADLINE:
            return timed_out(timeout_s)
        case runner.DISK:
            return Unavailable("the disk of the node's data folder is full", RETRY_AFTER_S)
        case runner.OUTPUT:
            return Nak(f"{name} printed more than {runner.MAX_STDOUT_BYTES // 2**20} MiB")
    why = LOSSES.get(cause, LOSSES[KILLED])
    return Nak(f"{name}: {why}") if monitored else Interrupted(f"lost: {why}", 0.0, False)


def _classify(report: Report) -> ModelError:
    if _TOO_LONG.search(report.error):
        return ModelError("too_long", report.error)
    if _DECLINED.search(report.error):
        return ModelError("declined", report.error)
    # A known status wins over words such as "try again", which programs add to many errors.
    words = _URL.sub("", report.error)
    if report.status:
        body = msgspec.json.encode({"message": words})
        return trouble(report.status, {}, body, now=datetime.min)
    return error_inside(words)
