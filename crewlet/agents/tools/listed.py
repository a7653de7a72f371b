"""Turns a tool of the protocol into a `ListedTool`. It loads the `mcp` package. No I/O."""

from typing import Any, Final

import msgspec
from mcp import types

from crewlet.agents.tools import schemas
from crewlet.agents.tools.limits import MAX_DESCRIPTION_CHARS, cut
from crewlet.agents.tools.offer import MAX_SCHEMA_BYTES, ListedTool

READ_RESOURCE: Final = ListedTool(
    name="read_resource",
    description="Read a resource of this server, such as one that a result links to. Without "
    "`uri`, list its resources.",
    parameters={
        "type": "object",
        "properties": {"uri": {"type": "string"}, "cursor": {"type": "string"}},
    },
    resources="listed",
)


def listed_tool(tool: types.Tool, instructions: str) -> ListedTool:
    """Convert a tool as the server lists it, and note in `withheld` if it cannot be offered.

    `instructions` are the server's.
    """
    hints = tool.annotations or types.ToolAnnotations()
    size = len(msgspec.json.encode(tool.input_schema))
    fitted = schemas.FittedSchema(tool.input_schema)
    withheld = ""
    try:
        if size <= MAX_SCHEMA_BYTES:
            fitted = schemas.fitted(tool.input_schema)
    except schemas.TooDeep:
        withheld = f"its schema is nested more than {schemas.MAX_DEPTH} times"
    if tool.execution is not None and tool.execution.task_support == "required":
        withheld = "it runs only as a task, which crewlet does not support"
    if _is_for_widgets(tool.meta or {}):
        withheld = "the server lets only its own widgets call it"
    description = tool.description or tool.title or hints.title or ""
    return ListedTool(
        name=tool.name,
        description=cut(description, MAX_DESCRIPTION_CHARS),
        parameters=fitted.schema,
        schema_bytes=size,
        read_only=hints.read_only_hint,
        destructive=hints.destructive_hint,
        idempotent=hints.idempotent_hint,
        changes=fitted.changes,
        renamed=fitted.renamed,
        instructions=instructions,
        withheld=withheld,
        description_chars=len(description),
    )


def _is_for_widgets(meta: dict[str, Any]) -> bool:
    """Whether the tool is marked as not for models, in the way of MCP Apps or OpenAI's Apps SDK."""
    ui = meta.get("ui")
    visibility = ui.get("visibility") if isinstance(ui, dict) else None
    if isinstance(visibility, list | str):
        return "model" not in visibility
    return meta.get("openai/visibility") == "private"
