"""HTTP responses, and the mapping of errors to `{"error": code, "message": text}`."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec
import structlog
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response

from actors.ports import BrokerError, TooLarge
from crewlet.errors import CrewletError
from crewlet.sources.source import Unverified

log = structlog.get_logger()

RETRY_AFTER_S: Final = 2

_ALWAYS: Final = {"cache-control": "no-store", "x-content-type-options": "nosniff"}
_CODES: Final = {404: "not_found", 405: "method_not_allowed"}


class HttpRefusal(Exception):
    """Rejects a request with `status`. The message is sent to the client."""

    def __init__(
        self, status: int, code: str, message: str, headers: Mapping[str, str] | None = None
    ) -> None:
        super().__init__(message)
        self.status = status
        self.code = code
        self.headers = dict(headers or {})


def json_response(status: int, content: Any, headers: Mapping[str, str] | None = None) -> Response:
    return Response(
        msgspec.json.encode(content),
        status_code=status,
        headers={**_ALWAYS, **(headers or {})},
        media_type="application/json",
    )


def empty() -> Response:
    """Return a 200 without a body. Some vendors show any response body to their users."""
    return Response(status_code=200, headers=dict(_ALWAYS))


def refusal(refused: HttpRefusal) -> Response:
    content = {"error": refused.code, "message": str(refused)}
    return json_response(refused.status, content, refused.headers)


def busy(status: int, code: str, message: str) -> HttpRefusal:
    """Return a 429 or 503 refusal with Retry-After."""
    return HttpRefusal(status, code, message, {"retry-after": str(RETRY_AFTER_S)})


def refused_by(error: Exception) -> HttpRefusal:
    """Map an error to a refusal. The details of the node's own errors are not sent."""
    if isinstance(error, HttpRefusal):
        return error
    if isinstance(error, Unverified):
        return HttpRefusal(401, error.code, str(error))
    if isinstance(error, TooLarge):
        return HttpRefusal(413, "too_large", "the event built from this delivery is too large")
    if isinstance(error, BrokerError | TimeoutError | ConnectionError):
        return busy(503, "unavailable", "the broker is unavailable; it is safe to retry")
    if isinstance(error, CrewletError) and error.blame != "caller":
        return busy(503, error.code, "the delivery may not be stored; it is safe to retry")
    if isinstance(error, CrewletError):
        return HttpRefusal(400, error.code, str(error))
    log.error("web_request_failed", exc_info=error)
    return HttpRefusal(500, "internal", "the node failed on this request; its log says why")


def routing_refusal(request: Request, error: Exception) -> HttpRefusal:
    """Map one of Starlette's routing errors (unknown path or method) to a refusal."""
    assert isinstance(error, HTTPException)
    code = _CODES.get(error.status_code, "http")
    message = f"{request.method} {request.url.path[:200]}: {error.detail}"
    if request.method == "POST":
        message += "; webhooks go to /webhooks/VENDOR"
    return HttpRefusal(error.status_code, code, message, error.headers)


async def on_error(request: Request, error: Exception) -> Response:
    return refusal(refused_by(error))
