"""The endpoints of the domains' verbs. They exist while the company uses their domain."""

from __future__ import annotations

from functools import cache
from typing import Any, Final

import msgspec
from starlette.requests import Request

from actors.admin import Refused
from crewlet.api.table import Endpoint
from crewlet.domains.parts import DomainParts

IF_MATCH: Final = "if_match"


@cache
def endpoints_of(parts: DomainParts) -> tuple[Endpoint, ...]:
    return tuple(
        Endpoint(verb.route.split()[1], verb.name, verb.about, act=verb.writes, domain=verb)
        for verb in parts.verbs
        if verb.route
    )


def write_args(request: Request, endpoint: Endpoint, body: object) -> dict[str, Any]:
    """Join a write's body, its path and `If-Match`. Raises Refused if two of them disagree."""
    assert endpoint.domain is not None
    if not isinstance(body, dict):
        raise Refused("bad_args", "the body must be a JSON object", exit=2)
    outside = dict(request.path_params)
    if (version := request.headers.get("if-match", "*").strip()) != "*":
        if IF_MATCH not in endpoint.domain.args.__struct_encode_fields__:
            raise Refused("bad_args", f"{endpoint.verb} takes no If-Match", exit=2)
        outside[IF_MATCH] = version.removeprefix("W/").strip('"')
    for name, value in outside.items():
        if str(body.get(name, value)) != str(value):
            raise Refused("bad_args", f"{name!r} is given twice", exit=2)
    return {**body, **outside}


def status_and_headers(endpoint: Endpoint, answer: bytes) -> tuple[int, dict[str, str]]:
    """A write that may not have taken effect yet is 202. A version is also sent as `ETag`."""
    assert endpoint.domain is not None
    if not (endpoint.act or endpoint.domain.etag):
        return 200, {}
    version = reply = msgspec.json.decode(answer)
    for name in endpoint.domain.etag.split("."):
        version = version.get(name) if isinstance(version, dict) else None
    open_outcome = endpoint.act and reply["outcome"] in ("pending", "unknown")
    return 202 if open_outcome else 200, {} if version is None else {"etag": f'"{version}"'}
