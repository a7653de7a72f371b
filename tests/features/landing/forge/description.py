"""Holds the double's exchanges to GitHub's OpenAPI description, from `@octokit/openapi`.

The description allows unknown fields, which would let the double invent one; here they are errors.
An answer may leave out required fields, because the double has only those that the node reads.
"""

import json
from functools import cache

from jsonschema import Draft4Validator

from tests.real.parts import need

FILE = "node_modules/@octokit/openapi/generated/api.github.com.json"


@cache
def description():
    return json.loads((need("github-openapi") / FILE).read_text())


def resolved(entry):
    while "$ref" in entry:
        _, _, kind, name = entry["$ref"].split("/")
        entry = description()["components"][kind][name]
    return entry


def strict(schema, is_request):
    """Return a JSON Schema without references, in which an object has only its listed fields."""
    schema = dict(resolved(schema))
    for part in map(resolved, schema.pop("allOf", ())):
        schema["properties"] = schema.get("properties", {}) | part.get("properties", {})
    if choices := schema.pop("oneOf", None) or schema.get("anyOf"):
        schema["anyOf"] = [strict(one, is_request) for one in choices]
    if "items" in schema:
        schema["items"] = strict(schema["items"], is_request)
    if listed := schema.get("properties"):
        schema["properties"] = {name: strict(one, is_request) for name, one in listed.items()}
        schema["additionalProperties"] = False
    if not is_request:
        schema.pop("required", None)
    return {"anyOf": [{"type": "null"}, schema]} if schema.get("nullable") else schema


@cache
def validator(path, method, status=None):
    """Of the answer with this status, or else of the request's body."""
    operation = description()["paths"][path][method]
    message = resolved(operation["responses"][str(status)] if status else operation["requestBody"])
    return Draft4Validator(strict(message["content"]["application/json"]["schema"], not status))


def check(path, request, response):
    method = request.method.lower()
    operation = description()["paths"][path][method]
    parameters = {one["name"]: one for one in map(resolved, operation.get("parameters", ()))}
    for name, value in request.url.params.items():
        assert name in parameters, (path, name)
        assert value in parameters[name]["schema"].get("enum", [value]), (path, name)
    assert str(response.status_code) in operation["responses"], path
    if request.content:
        validator(path, method).validate(json.loads(request.content))
    if response.content:
        validator(path, method, response.status_code).validate(response.json())
