"""Fits a tool's schema to what OpenAI and Anthropic accept. This module does no I/O.

A schema that they accept is sent unchanged.
"""

from typing import Any, Final

import msgspec

from crewlet.agents.models.reply import Json

_UNIONS: Final = ("allOf", "anyOf", "oneOf")
_NOT_AT_THE_TOP: Final = (*_UNIONS, "enum", "not")
_HOLD_ONE: Final = ("items", "additionalProperties", "not")
_HOLD_NAMED: Final = ("properties", "$defs", "definitions")
"""Keywords whose value maps names to schemas. Those of `_HOLD_ONE` have a single schema."""


def fitted(function: Json) -> Json:
    """Return a tool's `function` with an object at the top, and `items` in every array.

    A keyword such as `anyOf` at the top moves into the description, where the model still reads it,
    and the properties of its branches are merged. The tool itself still checks the arguments.
    """
    schema = function.get("parameters") or {}
    moved = {key: schema[key] for key in _NOT_AT_THE_TOP if key in schema}
    top = {key: value for key, value in schema.items() if key not in moved}
    top |= {"type": "object", "properties": dict(top.get("properties") or {})}
    for key in _UNIONS:
        for branch in (_follow_reference(one, schema) for one in moved.get(key, ())):
            for name, stated in branch.get("properties", {}).items():
                known = top["properties"].setdefault(name, stated)
                if known != stated:
                    top["properties"][name] = {
                        "allOf" if key == "allOf" else "anyOf": [known, stated]
                    }
            if key == "allOf" and (required := branch.get("required")):
                top["required"] = list(dict.fromkeys([*top.get("required", ()), *required]))
    if moved:
        condition = f"The arguments must also fit {msgspec.json.encode(moved).decode()}"
        function = function | {"description": f"{function.get('description', '')}\n{condition}"}
    return function | {"parameters": _with_items(top)}


def _follow_reference(branch: Any, schema: Json) -> Json:
    """Follow a reference into the schema's own definitions."""
    if isinstance(branch, dict) and isinstance(reference := branch.get("$ref"), str):
        branch = schema
        for key in reference.split("/")[1:]:
            branch = branch.get(key) if isinstance(branch, dict) else None
    return branch if isinstance(branch, dict) else {}


def _with_items(schema: Any) -> Any:
    if not isinstance(schema, dict):
        return schema
    whole = dict(schema)
    kinds = schema.get("type")
    if kinds == "array" or (isinstance(kinds, list) and "array" in kinds):
        whole.setdefault("items", {})
    for key, value in schema.items():
        if key in _HOLD_ONE:
            whole[key] = _with_items(value)
        elif key in _UNIONS and isinstance(value, list):
            whole[key] = list(map(_with_items, value))
        elif key in _HOLD_NAMED and isinstance(value, dict):
            whole[key] = {name: _with_items(one) for name, one in value.items()}
    return whole
