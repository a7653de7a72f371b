"""Turns errors into the codes of the command line, and codes into HTTP statuses."""

from typing import Final

import structlog
from msgspec import UNSET

from actors.admin import Failure, Refused
from crewlet.framework.failures import explained
from crewlet.storage.statelog.refusals import READ_REFUSALS, WRITE_REFUSALS

log = structlog.get_logger(__name__)

_BY_CODE: Final = {
    "unauthorized": 401,
    "forbidden": 403,
    "not_approver": 403,
    "unknown_person": 403,
    "bad_origin": 403,
    "bad_host": 403,
    "not_found": 404,
    "no_node": 404,
    "domain_off": 404,
    "method_not_allowed": 405,
    "timeout": 408,
    "version_mismatch": 412,
    "too_large": 413,
    "not_json": 415,
    "too_many": 429,
    "internal": 500,
    "provider": 502,
    "damaged": 500,
    "store_full": 507,
    "no_event_store": 503,
    **{code: row.http for code, row in {**READ_REFUSALS, **WRITE_REFUSALS}.items()},
}
_BY_EXIT: Final = {2: 400, 3: 409}


def failure_of(error: Exception) -> Failure:
    """Return what the client is told. The details of a bug go only to the log."""
    if isinstance(error, Refused):
        return error.failure
    if (known := explained(error)) is not None:
        return known
    log.error("api_request_failed", exc_info=error)
    return Failure("internal", "the node failed on this request; its log says why")


def status_of(failure: Failure) -> int:
    """Return the HTTP status of a failure: by its code if that is known, else by its exit code."""
    if failure.code == "too_many" and failure.details is not UNSET:
        return 409  # a domain's limit: unlike the rate limit, waiting does not lift it
    if failure.code in _BY_CODE:
        return _BY_CODE[failure.code]
    if failure.code.startswith("unknown_") and failure.details is UNSET:  # not a domain's rule
        return 404
    return 400 if failure.code.startswith("bad_") else _BY_EXIT.get(failure.exit, 503)


def unauthorized() -> Refused:
    return Refused(
        "unauthorized",
        "no valid login: open the link that `crewlet dashboard` prints, or send a token of "
        "`crewlet token create` as `Authorization: Bearer TOKEN`",
    )
