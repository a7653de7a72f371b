"""Decides the outcome of a turn whose program reported an error. No I/O."""

from __future__ import annotations

import re
from typing import Final

from crewlet.handlers.openai.errors import error_inside
from crewlet.handlers.openai.reply import ModelError
from crewlet.programs.preset import Report

RETRY_AFTER_S: Final = 30.0
"""Longer than for an endpoint, because each try starts the program."""

_NO_KEY: Final = re.compile(
    r"not logged in|run /login|missing environment variable|must specify the \w+_API_KEY", re.I
)
_OUTAGE: Final = re.compile(
    r"ECONN|ENOTFOUND|EAI_AGAIN|ETIMEDOUT|fetch failed|error sending request|stream disconnected"
    r"|connection (refused|failed|error)|unable to connect|high demand|hit your .*limit"
    r"|usage limit",
    re.I,
)
_NO_CREDIT: Final = re.compile(r"quota exceeded\. check your plan", re.I)


def classified(name: str, report: Report, key_variable: str) -> ModelError:
    """Classify the error like that of a model endpoint."""
    reason = f"{name}: {' '.join(report.error.split())}"
    if _NO_KEY.search(report.error):
        return ModelError("setup", reason, f"set `key`, or {key_variable} for the node")
    if _NO_CREDIT.search(report.error):
        return ModelError("setup", reason, "add credit to the account")
    error = error_inside({"message": report.error, "code": report.status or None})
    if error.kind == "outage" or (not report.status and _OUTAGE.search(report.error)):
        return ModelError("outage", reason, retry_after_s=RETRY_AFTER_S)
    return ModelError(error.kind, reason, error.fix)
