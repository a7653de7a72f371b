"""Adds HTTP's conventions to the routes of the tracker, the pages and the other state logs.

A version becomes `ETag` and `If-Match`. A write that may not have taken effect yet answers 202.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple
from urllib.parse import unquote

import msgspec
from starlette.requests import Request
from starlette.routing import Route

from actors.admin import Refused
from crewlet.web.api.table import Endpoint

IF_MATCH: Final = "if_match"


class Extension(NamedTuple):
    """A domain's routes that are no verbs, such as downloads. `paths` describes them for OpenAPI.

    `framed` returns the origin that the dashboard may show in frames, or ''."""

    domain: str
    routes: Sequence[Route]
    paths: Mapping[str, Any]
    framed: Callable[[], str]


def has_body(request: Request) -> bool:
    headers = request.headers
    return "transfer-encoding" in headers or headers.get("content-length", "0") != "0"


def path_args(request: Request) -> dict[str, Any]:
    """The arguments in a domain's path, whose segments are routed with `/` and `%` escaped."""
    return {name: unquote(value) for name, value in request.path_params.items()}


def write_args(request: Request, endpoint: Endpoint, body: object) -> dict[str, Any]:
    """Join a write's body, its path and `If-Match`. Raises Refused if two of them disagree."""
    if not isinstance(body, dict):
        raise Refused("bad_args", "the body must be a JSON object", exit=2)
    from_path_and_header = path_args(request)
    if (version := request.headers.get("if-match", "*").strip()) != "*":
        if IF_MATCH not in endpoint.operation.args.__struct_encode_fields__:
            raise Refused("bad_args", f"{endpoint.verb} takes no If-Match", exit=2)
        from_path_and_header[IF_MATCH] = version.removeprefix("W/").strip('"')
    for name, value in from_path_and_header.items():
        if str(body.get(name, value)) != str(value):
            raise Refused("bad_args", f"{name!r} is given twice", exit=2)
    return {**body, **from_path_and_header}


def status_and_headers(endpoint: Endpoint, answer: bytes) -> tuple[int, dict[str, str]]:
    """Return the status and headers for an encoded answer.

    A write that may not have taken effect yet gets 202. If the verb's `etag` names a field of the
    answer by a dotted path, its value is also sent as `ETag`.
    """
    verb = endpoint.operation
    if not (endpoint.of_log and (verb.acts or verb.etag)):
        return 200, {}
    version = reply = msgspec.json.decode(answer)
    for name in verb.etag.split("."):
        version = version.get(name) if isinstance(version, dict) else None
    is_undecided = verb.acts and reply["outcome"] in ("pending", "unknown")
    return 202 if is_undecided else 200, {} if version is None else {"etag": f'"{version}"'}
