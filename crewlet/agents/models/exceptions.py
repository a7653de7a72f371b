"""Classifies what httpx2 and the vendors' libraries raise, without importing those libraries."""

import re
from collections.abc import Collection, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any, Final

import msgspec

from crewlet.agents.models.errors import FIX_KEY, FIX_SETTING, cut, error_inside, trouble
from crewlet.agents.models.reply import SAFETY_STOP, Failed, ModelError
from crewlet.common import network

_FIX_LOGIN: Final = "give the node the cloud's credentials, and restart it"

_SETUP_FIXES: Final = {
    "MissingApiKeyError": FIX_KEY,
    "UnsupportedProviderError": "correct `provider`",
    "UnsupportedParameterError": FIX_SETTING,
    "DefaultCredentialsError": _FIX_LOGIN,
    "NoCredentialsError": _FIX_LOGIN,
    "RefreshError": _FIX_LOGIN,
    "NoRegionError": "set AWS_DEFAULT_REGION and restart the node",
}
"""By class name, the exceptions that mean a wrong set-up, each with its fix."""
_UNREACHABLE: Final = ("Connection", "Transport", "Timeout", "OSError")
"""An exception with one of these in the name of its class, or of a base, means an outage."""

_STOP_CODE: Final = re.compile(rf"""code['"]?[=:] ?['"]?{SAFETY_STOP}""")
_STOP_TEXT: Final = re.compile(
    r"""(message|detailed_explanation)['"]?[=:] ?(?:(['"])(.*?)(?<!\\)\2|(?!None)([^;]+))"""
)
"""Finds the message or the explanation in a printed error, quoted (group 3) or not (group 4)."""


def classified(
    error: BaseException, settings: Collection[str] = (), *, answering: bool = False
) -> ModelError:
    """Classify an exception of a model request, by its HTTP response or else by its class.

    `settings` is as for `trouble`. `answering` means that the answer had begun, so that an unknown
    error counts as an outage and not as a refusal.
    """
    causes = list(_causes(error))
    for cause in causes:
        if isinstance(cause, Failed):
            return cause.error
        if wrong := network.setup_error(cause):
            return ModelError("setup", str(wrong), wrong.fix)
        if (found := _by_response(cause, settings)) is not None:
            return found
        if fix := _SETUP_FIXES.get(type(cause).__name__):
            return ModelError("setup", cut(str(cause)), fix)
        if type(cause).__name__ in ("InvalidURL", "UnsupportedProtocol"):
            return ModelError("setup", "the endpoint's URL is invalid", "correct `base_url`")
    for cause in causes:
        name = type(cause).__name__
        if any(word in kind.__name__ for kind in type(cause).__mro__ for word in _UNREACHABLE):
            return ModelError("outage", f"the endpoint cannot be reached: {name}")
    if answering or name in ("JSONDecodeError", "UnknownApiResponseError"):
        reason = f"the endpoint sent no readable answer: {name}"
        return ModelError("outage", reason, "check `base_url`")
    reason = f"the request failed: {name}: {cut(str(causes[-1]))}"
    return ModelError("rejected", reason, cause="unknown")


def safety_stop_in(error: BaseException) -> ModelError | None:
    """Return the provider's safety stop if the exception reports one, else None.

    It searches the exception's text too, because agent frameworks keep only the printed form of an
    error that has come with status 200.
    """
    for cause in _causes(error):
        code, _, message = str(cause).partition(": ")
        if code == SAFETY_STOP:
            return error_inside({"code": code, "message": message})
        printed = f"{getattr(cause, 'body', None) or ''} {cause}"
        if _STOP_CODE.search(printed):
            texts = {one[1]: one[3] or one[4] for one in _STOP_TEXT.finditer(printed)}
            return error_inside({"code": SAFETY_STOP, **texts})
    return None


def has_stop_body(error: BaseException) -> bool:
    """Whether the exception has the decoded body of a safety stop.

    Unlike with `safety_stop_in`, an error that only quotes the code does not count.
    """
    bodies = (getattr(cause, "body", None) for cause in _causes(error))
    return any(isinstance(body, dict) and body.get("code") == SAFETY_STOP for body in bodies)


def _causes(error: BaseException | None) -> Iterator[BaseException]:
    """Yield the exception and those that it wraps, outermost first."""
    for _ in range(10):
        if error is None:
            return
        yield error
        error = getattr(error, "original_exception", None) or error.__cause__


def _by_response(cause: BaseException, settings: Collection[str]) -> ModelError | None:
    """Classify by the HTTP status or error body that the exception carries; None without."""
    response: Any = getattr(cause, "response", None)
    # The SDKs of Anthropic and OpenAI have the decoded error in `body`, Google's in `details`.
    body = getattr(cause, "body", None) or getattr(cause, "details", None)
    headers: Mapping[str, str] = getattr(response, "headers", None) or {}
    status = getattr(response, "status_code", None)
    if isinstance(response, dict):  # botocore
        meta = response.get("ResponseMetadata", {})
        stated = response.get("Error", {})
        status = meta.get("HTTPStatusCode")
        headers = meta.get("HTTPHeaders", {})
        body = {"code": stated.get("Code"), "message": stated.get("Message")}
    elif status is None and getattr(cause, "original_exception", None) is None:
        status = getattr(cause, "status_code", None)
    if isinstance(status, int) and status >= 300:
        content = getattr(response, "content", None)
        if not isinstance(content, bytes):
            content = msgspec.json.encode(body or str(cause), enc_hook=str)
        return trouble(status, headers, content, now=datetime.now(UTC), settings=settings)
    return error_inside(body, settings, 502) if isinstance(body, dict) else None
