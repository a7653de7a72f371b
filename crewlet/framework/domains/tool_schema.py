"""Makes a tool's JSON schema. A model reads it in every round, so it is kept short. No I/O."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec
from msgspec import Struct

_DEFINITIONS: Final = "#/$defs/"
_NULL: Final = {"type": "null"}
_OUTLINE: Final = ("type", "properties", "required", "items", "enum", "anyOf")
_SET: Final = "set"
"""The argument that replaces a whole list. A model is not shown it, but it still works."""

_NO_LIMIT: Final = 10**9
"""A maximum this large only protects the store, so it is left out of the schema."""


def schema_of(args: type[Struct]) -> dict[str, Any]:
    """Return the JSON schema of a tool's arguments.

    References are written out, because some providers refuse them. What tells a model nothing, such
    as a limit on length, is left out. The call still checks everything.
    """
    schema = msgspec.json.schema(args)
    return _shortened(schema, schema.pop("$defs", {}))


def outline_of(schema: Mapping[str, Any]) -> dict[str, Any]:
    """Return only the names, types and choices of a schema, to save a model's context."""
    outline = {name: value for name, value in schema.items() if name in _OUTLINE}
    if "properties" in outline:
        listed = (one for one in outline["properties"].items() if one[0] != _SET)
        outline["properties"] = {name: outline_of(one) for name, one in listed}
    if "items" in outline:
        outline["items"] = outline_of(outline["items"])
    if "anyOf" in outline:
        choices = [outline_of(one) for one in outline.pop("anyOf") if one != _NULL]
        outline |= choices[0] if len(choices) == 1 else {"anyOf": choices}
    return outline


def offer_of(schema: Mapping[str, Any], offers: Mapping[str, str]) -> dict[str, Any]:
    """Return the outline of the arguments in `offers`, each with its description from there."""
    outline = outline_of(schema)
    if offers:
        known = outline["properties"]
        outline["properties"] = {k: known[k] | {"description": v} for k, v in offers.items()}
    return outline


def _shortened(schema: Mapping[str, Any], definitions: Mapping[str, Any]) -> dict[str, Any]:
    """Return the schema with its references written out, and without uninformative keywords."""
    result = dict(schema)
    if "$ref" in result:
        target = definitions[result.pop("$ref").removeprefix(_DEFINITIONS)]
        result = {k: v for k, v in target.items() if k not in ("title", "description")} | result
    if "anyOf" in result:
        result |= _choices(result.pop("anyOf"), definitions, has_default="default" in result)
    elif "properties" in result:
        result["properties"] = {
            k: _shortened(v, definitions) for k, v in result["properties"].items()
        }
    elif "items" in result:
        result["items"] = _shortened(result["items"], definitions)
    if "enum" in result and all(type(one) is str for one in result["enum"]):
        result.setdefault("type", "string")  # some providers refuse a schema without a type
    return {name: value for name, value in result.items() if _is_informative(name, value)}


def _choices(
    given: list[Any], definitions: Mapping[str, Any], *, has_default: bool
) -> dict[str, Any]:
    """Shorten the alternatives of an `anyOf`. A single one that remains replaces it.

    `null` is kept only where it clears a field. It does not clear a field that has a default, nor
    a list that is edited through an object, which is emptied with `set`.
    """
    choices = [_shortened(one, definitions) for one in given]
    if has_default or any(one.get("type") == "object" for one in choices):
        choices = [one for one in choices if one != _NULL]
    return choices[0] if len(choices) == 1 else {"anyOf": choices}


def _is_informative(name: str, value: object) -> bool:
    """Whether a schema's keyword with this value tells a model something."""
    if name in ("default", "required", "minimum"):
        return bool(value)
    if name in ("maximum", "exclusiveMaximum"):
        return isinstance(value, int) and value < _NO_LIMIT
    return name not in ("minLength", "maxLength")
