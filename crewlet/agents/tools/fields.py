"""Finds the fields in an MCP server's answers that crewlet ignores, so that users can be told.

Only the used fields are listed here, so one that a new version of the protocol adds is reported
too. This module loads the `mcp` package.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final, get_args

from mcp import types
from pydantic import BaseModel

USED: Final[Mapping[type[BaseModel], str]] = {
    types.ServerCapabilities: "tools resources",
    types.ToolsCapability: "list_changed",
    types.ResourcesCapability: "list_changed",
    types.ListToolsResult: "tools next_cursor ttl_ms cache_scope result_type",
    types.Tool: "name title description input_schema annotations execution",
    types.ToolAnnotations: "title read_only_hint destructive_hint idempotent_hint",
    types.ToolExecution: "task_support",
    types.CallToolResult: "content structured_content is_error result_type",
    types.TextContent: "type text",
    types.ImageContent: "type data mime_type",
    types.AudioContent: "type mime_type",
    types.ResourceLink: "type name title uri description mime_type size",
    types.EmbeddedResource: "type resource",
    types.TextResourceContents: "uri mime_type text",
    types.BlobResourceContents: "uri mime_type blob",
}

_NAMES: Final[Mapping[type[BaseModel], str]] = {types.ServerCapabilities: "capabilities"}


def unused_in(value: object) -> set[str]:
    """Return the fields that have a value in a server's answer and are not used."""
    if isinstance(value, list):
        return {name for each in value for name in unused_in(each)}
    if not isinstance(value, BaseModel) or (kind := type(value)) not in USED:
        return set()
    found = set()
    for name in value.model_fields_set & kind.model_fields.keys():
        content = getattr(value, name)
        if name in USED[kind].split():
            found |= unused_in(content)
        elif content is not None and not _only_names_the_server(name, content):
            found.add(_printed(kind, name))
    return found


def all_unused() -> list[str]:
    """Return every field of the capabilities, the tool list and a result that is not used."""
    roots = (types.ServerCapabilities, types.ListToolsResult, types.CallToolResult)
    return sorted({name for root in roots for name in _unused_of(root)})


def _unused_of(kind: Any) -> Iterator[str]:
    if not isinstance(kind, type) or not issubclass(kind, BaseModel):
        for member in get_args(kind):
            yield from _unused_of(member)
        return
    for name, field in kind.model_fields.items():
        if name in USED.get(kind, "").split():
            yield from _unused_of(field.annotation)
        else:
            yield _printed(kind, name)


def _only_names_the_server(name: str, content: Any) -> bool:
    """Whether this is a `meta` with only the server's name, which newer servers always send."""
    return name == "meta" and set(content) <= {types.SERVER_INFO_META_KEY}


def _printed(kind: type[BaseModel], name: str) -> str:
    return f"{_NAMES.get(kind, kind.__name__)}.{kind.model_fields[name].alias or name}"
