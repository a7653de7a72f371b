"""JSON schemas of the company file and the node file, in draft-07 for wide editor support."""

from collections.abc import Mapping
from typing import Any, Final

from crewlet.company.key import Key, Section
from crewlet.company.keys import COMPANY_SECTIONS
from crewlet.company.node_file import NODE_SECTIONS
from crewlet.company.sections.handler import KINDS
from crewlet.company.sections.models import PROVIDER_KEYS

_DRAFT: Final = "http://json-schema.org/draft-07/schema#"
_REFERENCE: Final = {"type": "string", "pattern": r"\$\{[A-Za-z_][A-Za-z0-9_]*\}"}
"""A text with a `${NAME}` reference, which may stand in for a value of any type."""
# Any text. Editors read `007` as a number and `yes` as a boolean, but crewlet reads both as text.
_TYPED: Final = {"type": ["string", "number", "boolean"]}
_NONE: Final = {"const": "none"}

Schema = dict[str, Any]


def company_schema() -> Schema:
    """Return the JSON schema of a company file."""
    return _schema(COMPANY_SECTIONS, "company", "A crewlet company")


def node_schema() -> Schema:
    """Return the JSON schema of a node file."""
    return _schema(NODE_SECTIONS, "node file", "The settings of a crewlet node")


def _schema(sections: Mapping[str, Section], top: str, title: str) -> Schema:
    """Return the schema whose root is the section `top`. The other sections are its definitions."""
    inner = {name: _section(keys) for name, keys in sections.items() if name != top}
    _exactly_one_handler(inner)
    if "model" in inner:
        inner["model"]["oneOf"] = [{"required": [key]} for key in PROVIDER_KEYS]
    return {"$schema": _DRAFT, "title": title, **_section(sections[top]), "definitions": inner}


def _section(keys: Section) -> Schema:
    schema: Schema = {
        "type": "object",
        "additionalProperties": False,
        "properties": {
            spelling: _described(key)
            for name, key in keys.items()
            for spelling in (name, *key.spellings)
        },
    }
    required = [name for name, key in keys.items() if key.required and not key.spellings]
    one_spelling_each = [
        {"oneOf": [{"required": [word]} for word in (name, *key.spellings)]}
        for name, key in keys.items()
        if key.required and key.spellings
    ]
    return (
        schema
        | ({"required": required} if required else {})
        | ({"allOf": one_spelling_each} if one_spelling_each else {})
    )


def _exactly_one_handler(definitions: Schema) -> None:
    if "handler" in definitions:
        definitions["handler"]["oneOf"] = [{"required": [kind]} for kind in KINDS]


def _described(key: Key) -> Schema:
    about = key.about + (f" Default: {key.default}." if key.default else "")
    # Draft-07 ignores the siblings of a `$ref`, so `_value` nests the reference in `allOf`.
    return {"description": about, **_value(key)}


def _value(key: Key) -> Schema:
    match key.shape:
        case "table" if key.choices:
            words = {"enum": list(key.choices)}
            return {"anyOf": [{"$ref": f"#/definitions/{key.of}"}, words, _REFERENCE]}
        case "table":
            return {"allOf": [{"$ref": f"#/definitions/{key.of}"}]}
        case "tables":
            return {"type": "array", "items": {"$ref": f"#/definitions/{key.of}"}}
        case "named":
            table = {"$ref": f"#/definitions/{key.of}"}
            return {
                "type": "object",
                "propertyNames": {"pattern": "^[a-z0-9][a-z0-9_-]{0,62}$"},
                "additionalProperties": {"anyOf": [table, _NONE]} if key.removable else table,
            }
        case "mapping" if key.item is not None:
            return {"type": "object", "additionalProperties": _value(key.item)}
        case "lines":
            one = {"enum": list(key.choices)} if key.choices else _TYPED
            listed = {"type": "array", "items": one}
            return {"anyOf": [listed, {"const": key.instead}]} if key.instead else listed
        case "command":
            return {"anyOf": [{"type": "string"}, {"type": "array", "items": _TYPED}]}
        case "filters":
            return {
                "type": "object",
                "propertyNames": {"pattern": "^[a-z][a-z0-9_]{0,62}$"},
                "additionalProperties": _TYPED,
            }
        case "integer" | "number":
            return {"anyOf": [_bounded(key), _REFERENCE]}
        case "flag":
            return {"anyOf": [{"type": "boolean"}, _REFERENCE]}
        case "secret":
            return _REFERENCE
    if key.choices:
        return {"anyOf": [{"enum": list(key.choices)}, _REFERENCE]}
    return _TYPED


def _bounded(key: Key) -> Schema:
    bounds = {"minimum": key.minimum, "maximum": key.maximum}
    return {"type": key.shape} | {
        word: bound for word, bound in bounds.items() if bound is not None
    }
