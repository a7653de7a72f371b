"""Generates the OpenAPI 3.1 document from the table and the verbs' structs."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from actors.admin.protocol import AnyVerb
from crewlet.api.session import LoginCode, Session
from crewlet.api.table import ENDPOINTS, Endpoint, Error, Rows
from crewlet.version import __version__

Json = dict[str, Any]

_SCHEMAS: Final = "#/components/schemas/"
_REFUSALS: Final = {
    "4XX": {"$ref": "#/components/responses/Refused"},
    "5XX": {"$ref": "#/components/responses/Refused"},
}


def document(verbs: Mapping[str, AnyVerb]) -> Json:
    served = [endpoint for endpoint in ENDPOINTS if endpoint.verb in verbs]
    types: list[Any] = [Error, LoginCode, Session]
    types += [verbs[endpoint.verb].args for endpoint in served]
    types += [_answer(endpoint) for endpoint in served]
    refs, schemas = msgspec.json.schema_components(types, ref_template=_SCHEMAS + "{name}")
    ref = dict(zip(types, refs, strict=True))
    paths = _fixed_paths(ref[LoginCode], ref[Session])
    for endpoint in served:
        args = ref[verbs[endpoint.verb].args]
        operation = _operation(endpoint.verb, endpoint.about, _json(ref[_answer(endpoint)]))
        operation["description"] = f"Needs the role {endpoint.role}."
        if endpoint.act:
            operation["requestBody"] = {"required": True, "content": _json(args)}
        else:
            struct = schemas[args["$ref"].removeprefix(_SCHEMAS)]
            operation["parameters"] = _parameters(endpoint.path, struct)
        paths[endpoint.path] = {endpoint.method.lower(): operation}
    return {
        "openapi": "3.1.0",
        "info": {"title": "crewlet", "version": __version__},
        "security": [{"token": []}],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": {"Refused": {"description": "A refusal", "content": _json(ref[Error])}},
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    }


def _answer(endpoint: Endpoint) -> Any:
    rows: Any = Rows
    return endpoint.row if endpoint.history else rows[endpoint.row]


def _json(schema: Json) -> Json:
    return {"application/json": {"schema": schema}}


def _operation(name: str, about: str, content: Json) -> Json:
    responses = {"200": {"description": about, "content": content}, **_REFUSALS}
    return {"operationId": name, "summary": about, "responses": responses}


def _parameters(path: str, struct: Json) -> list[Json]:
    return [
        {
            "name": name,
            "in": "path" if f"{{{name}}}" in path else "query",
            "required": f"{{{name}}}" in path or name in struct["required"],
            "schema": _without_null(schema),
        }
        for name, schema in struct["properties"].items()
    ]


def _without_null(schema: Json) -> Json:
    """A query string has no null: the parameter is left out instead."""
    if "anyOf" not in schema:
        return schema
    choices = [one for one in schema["anyOf"] if one != {"type": "null"}]
    return choices[0] if len(choices) == 1 else {"anyOf": choices}


def _fixed_paths(code: Json, session: Json) -> Json:
    log_in = _operation("session.create", "Trade a login code for a cookie", _json(session))
    log_in |= {"security": [], "requestBody": {"required": True, "content": _json(code)}}
    text = {"text/plain": {"schema": {"type": "string"}}}
    return {
        "/session": {
            "get": _operation("session.show", "The caller's name and role", _json(session)),
            "post": log_in,
            "delete": _operation("session.delete", "End the browser's session", _json(session)),
        },
        "/metrics": {"get": _operation("metrics", "This node's metrics for Prometheus", text)},
        "/openapi.json": {"get": _operation("openapi", "This document", _json({"type": "object"}))},
    }
