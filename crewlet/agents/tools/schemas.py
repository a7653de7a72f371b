"""Fits the schema of a tool's arguments to what model providers accept. No I/O.

MCP allows all of JSON Schema, and servers also send older drafts and mistakes. A provider refuses
the whole request for one such schema. The server still checks each call against its own schema, so
a fitted one may be wider.
"""

import json
import re
from collections.abc import Callable, Mapping
from typing import Any, Final
from urllib.parse import unquote

from msgspec import Struct

type Schema = dict[str, Any]

MAX_DEPTH: Final = 32
MAX_RULE_CHARS: Final = 600

_TYPES: Final = ("array", "boolean", "integer", "null", "number", "object", "string")
_UNIONS: Final = ("allOf", "anyOf", "oneOf")
_NOT_AT_THE_TOP: Final = (*_UNIONS, "not", "enum", "const", "if", "then", "else")
# Keywords whose value is one schema, a list of schemas, or a mapping of names to schemas.
_ONE_SCHEMA: Final = (
    *("items", "contains", "not", "if", "then", "else", "propertyNames", "contentSchema"),
    *("additionalProperties", "unevaluatedProperties", "unevaluatedItems"),
)
_SCHEMA_LISTS: Final = (*_UNIONS, "prefixItems")
_DEFINITIONS: Final = ("$defs", "definitions")
_SCHEMA_MAPS: Final = ("properties", "patternProperties", "dependentSchemas", *_DEFINITIONS)
_UNFIT_IN_NAME: Final = re.compile(r"[^A-Za-z0-9_.-]")
"""Anthropic accepts argument names of at most 64 characters, and none of these."""


def _is(*kinds: type) -> Callable[[Any], bool]:
    return lambda value: type(value) in kinds


def _texts(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(each, str) for each in value)


def _is_list_of_types(value: Any) -> bool:
    return _texts(value) and bool(value) and set(value) <= set(_TYPES)


_COUNTS: Final = [f"{end}{of}" for end in ("min", "max") for of in ("Length", "Items", "Contains")]
_VALID: Final[Mapping[str, Callable[[Any], bool]]] = {
    **dict.fromkeys(("title", "description", "pattern", "format", "$ref", "$comment"), _is(str)),
    **dict.fromkeys(("uniqueItems", "deprecated", "readOnly", "writeOnly"), _is(bool)),
    **dict.fromkeys(("minimum", "maximum"), _is(int, float)),
    **dict.fromkeys(("exclusiveMinimum", "exclusiveMaximum"), _is(int, float)),
    **dict.fromkeys(
        (*_COUNTS, "minProperties", "maxProperties"),
        lambda value: type(value) in (int, float) and value >= 0 and value % 1 == 0,
    ),
    **dict.fromkeys(
        ("enum", *_SCHEMA_LISTS), lambda value: isinstance(value, list) and bool(value)
    ),
    **dict.fromkeys(_ONE_SCHEMA, _is(dict, bool)),
    **dict.fromkeys(_SCHEMA_MAPS, _is(dict)),
    "examples": _is(list),
    "multipleOf": lambda value: type(value) in (int, float) and value > 0,
    "required": _texts,
    "type": lambda value: value in _TYPES or _is_list_of_types(value),
}
"""What draft 2020-12 allows as the value of each keyword."""


class TooDeep(ValueError):
    """The schema is nested more than MAX_DEPTH times."""


class FittedSchema(Struct, frozen=True):
    """`changes` describes what was done. `renamed` maps new argument names to the server's."""

    schema: Schema
    changes: tuple[str, ...] = ()
    renamed: Mapping[str, str] = {}


def fitted(schema: Mapping[str, Any]) -> FittedSchema:
    """Return the schema as providers accept it; unchanged if they already do. Raises TooDeep."""
    fitter = _Fitter(schema)
    top = fitter.top()
    renamed = fitter.rename(top)
    return FittedSchema(top, tuple(dict.fromkeys(fitter.changes)), renamed)


class _Fitter:
    def __init__(self, root: Mapping[str, Any]) -> None:
        self._root = dict(root)
        self._merged: set[str] = set()  # the `$ref`s that were followed, so that a cycle ends
        self.changes: list[str] = []

    def top(self) -> Schema:
        """Return the schema as a plain object with `properties`.

        Providers refuse keywords such as `anyOf` at the top. The properties of their branches are
        merged, and the removed rule is added to the description if it is short.
        """
        top = self._repaired(self._root, 0)
        if rules := {key: top[key] for key in _NOT_AT_THE_TOP if key in top}:
            self.changes.append(f"{', '.join(f'`{key}`' for key in rules)} flattened")
            if len(text := json.dumps(rules, ensure_ascii=False)) <= MAX_RULE_CHARS:
                rule = f"The arguments must also match {text}"
                top["description"] = f"{top.get('description', '')}\n{rule}".strip()
        if "$ref" in top:
            self.changes.append("`$ref` flattened")
        properties, required = self._flattened(top, 0)
        if not rules and "$ref" not in top and properties != top.get("properties"):
            self.changes.append("`properties` completed")
        top = {key: value for key, value in top.items() if key not in (*_NOT_AT_THE_TOP, "$ref")}
        # A reference into a part that was flattened no longer leads anywhere.
        self._root = top | {"type": "object", "properties": properties}
        return dict(self._repaired(self._root | ({"required": required} if required else {}), 0))

    def _flattened(self, schema: Any, depth: int) -> tuple[Schema, list[str]]:
        """Return the properties of the schema and all its branches, and the required names.

        A name in a branch of `anyOf` or `oneOf` stays required only if every branch requires it.
        """
        if not isinstance(schema, dict):
            return {}, []
        properties = dict(schema.get("properties", {}))
        required = list(schema.get("required", ()))
        unions = {key: schema[key] for key in _UNIONS if key in schema}
        if (reference := schema.get("$ref")) and reference not in self._merged:
            self._merged.add(reference)
            target = self._repaired(self._target(reference), depth + 1)
            unions["allOf"] = [*unions.get("allOf", ()), target]
        for key, branches in unions.items():
            parts = [self._flattened(branch, depth + 1) for branch in branches]
            variants: dict[str, list[Any]] = {}
            for name, value in (pair for own, _ in parts for pair in own.items()):
                if value and value not in variants.setdefault(name, []):
                    variants[name].append(value)
            for name, values in variants.items():
                joined = {"allOf" if key == "allOf" else "anyOf": values}
                if not properties.get(name):
                    properties[name] = values[0] if len(values) == 1 else joined
            for own, needed in parts:
                properties |= {name: {} for name in own if name not in properties}
                required += (
                    name
                    for name in needed
                    if key == "allOf" or all(name in others for _, others in parts)
                )
        properties |= {name: {} for name in required if name not in properties}
        return properties, list(dict.fromkeys(required))

    def _repaired(self, schema: Any, depth: int) -> Any:
        """Return a copy without invalid keywords, and with `items` for each array."""
        if depth > MAX_DEPTH:
            raise TooDeep
        if isinstance(schema, bool):
            return schema
        if not isinstance(schema, Mapping):
            self.changes.append("a part that is no schema left open")
            return {}
        if isinstance(schema.get("items"), list):
            self.changes.append("a list in `items` renamed to `prefixItems`")
            schema = {**schema, "prefixItems": schema["items"], "items": {}}
        result: Schema = {}
        for key, value in schema.items():
            valid = key not in _VALID or _VALID[key](value)
            if not valid or (key == "$ref" and self._target(value) is None):
                self.changes.append(f"an invalid `{key}` removed")
            elif key in _ONE_SCHEMA:
                result[key] = self._repaired(value, depth + 1)
            elif key in _SCHEMA_LISTS:
                result[key] = [self._repaired(each, depth + 1) for each in value]
            elif key in _SCHEMA_MAPS:
                result[key] = {name: self._repaired(one, depth + 1) for name, one in value.items()}
            elif key in ("required", "type") and isinstance(value, list):
                result[key] = list(dict.fromkeys(value))
            else:
                result[key] = value
        if "array" in result.get("type", "") and "items" not in result:
            self.changes.append("`items` completed")
            result["items"] = {}
        return result

    def _target(self, reference: str) -> Any:
        """Return the part of this schema that a reference names, or None."""
        first, *path = unquote(reference).split("/")
        found: Any = self._root if first == "#" else None
        for step in path:
            if isinstance(found, list):
                found = {str(index): each for index, each in enumerate(found)}
            name = step.replace("~1", "/").replace("~0", "~")
            found = found.get(name) if isinstance(found, Mapping) else None
        return found if isinstance(found, Mapping | bool) else None

    def rename(self, top: Schema) -> dict[str, str]:
        """Rename arguments in place, and return the server's names by the new ones."""
        taken = set(top["properties"])
        names: dict[str, str] = {}
        for name in top["properties"]:
            if (stem := _UNFIT_IN_NAME.sub("_", name)[:64] or "_") != name:
                new = f"{stem[:58]}_{len(taken)}" if stem in taken else stem
                taken.add(names.setdefault(name, new))
                self.changes.append(f"the argument {name[:80]!r} renamed to {new}")
        top["properties"] = {names.get(name, name): one for name, one in top["properties"].items()}
        if "required" in top:
            top["required"] = [names.get(name, name) for name in top["required"]]
        return {new: name for name, new in names.items()}
