"""The tools for a checkout, their arguments, and which of them a seat gets. No I/O."""

from typing import Annotated, Any, Final

from msgspec import Meta, Struct, structs

from crewlet.company.sections.tool_settings import is_for_insiders
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.turns.contract.tool import Tool

TIMEOUT_S: Final = 120
MAX_TIMEOUT_S: Final = 1800
MAX_CONTEXT: Final = 100
MAX_CALLS: Final = 200
"""The most calls in one turn of each of the tools CREATE, EDIT and RUN."""

_Given = Annotated[str, Meta(min_length=1)]


class Read(Struct, frozen=True, forbid_unknown_fields=True):
    path: str = "."
    start: Annotated[int, Meta(ge=0)] = 1
    end: Annotated[int, Meta(ge=-1)] = 0
    """0 and -1 both mean the end of the file, as in other tools that models know."""


class Search(Struct, frozen=True, forbid_unknown_fields=True):
    pattern: str = ""
    path: str = "."
    context: Annotated[int, Meta(ge=0, le=MAX_CONTEXT)] = 0


class Edit(Struct, frozen=True, forbid_unknown_fields=True):
    path: _Given
    old: str = ""
    new: str = ""


class Create(Struct, frozen=True, forbid_unknown_fields=True):
    path: _Given
    text: str = ""


class Run(Struct, frozen=True, forbid_unknown_fields=True):
    command: _Given
    timeout_s: Annotated[float, Meta(ge=0, le=MAX_TIMEOUT_S)] = TIMEOUT_S


class Push(Struct, frozen=True, forbid_unknown_fields=True):
    message: str = ""
    force: bool = False


def _schema(*required: str, **about: str) -> dict[str, Any]:
    """Return a tool's JSON schema. `about` has the description of each argument."""
    types = dict.fromkeys(("start", "end", "context", "timeout_s"), "integer")
    types["force"] = "boolean"
    properties = {
        name: {"type": types.get(name, "string"), "description": text}
        for name, text in about.items()
    }
    return {"type": "object", "properties": properties, "required": list(required)}


_PATH: Final = "Relative path"

READ: Final = Tool(
    name="workspace_read",
    description="Read a file of your checkout, or list a folder.",
    parameters=_schema("path", path=_PATH, start="First line", end="Last line"),
)
SEARCH: Final = Tool(
    name="workspace_search",
    description="Find lines in your checkout.",
    parameters=_schema(
        pattern="Regex; omit to list files",
        path="Folder or glob; default all",
        context="Lines around",
    ),
)
CREATE: Final = Tool(
    name="workspace_create",
    description="Create a new file.",
    parameters=_schema("path", "text", path=_PATH, text="Its content"),
    writes=True,
    private=True,
    max_calls=MAX_CALLS,
)
EDIT: Final = Tool(
    name="workspace_edit",
    description="Change a part of a file.",
    parameters=_schema(
        "path", "old", "new", path=_PATH, old="Exact text that occurs once", new="Its replacement"
    ),
    writes=True,
    private=True,
    max_calls=MAX_CALLS,
)
RUN: Final = Tool(
    name="workspace_run",
    description="Run a command in the checkout. Background jobs and /tmp end with it. "
    "It cannot push.",
    parameters=_schema("command", command="Shell command", timeout_s=f"Default {TIMEOUT_S}"),
    writes=True,
    private=True,
    max_calls=MAX_CALLS,
)
PUSH: Final = Tool(
    name="workspace_push",
    description="Commit all changes and push your branch.",
    parameters=_schema("message", message="Commit message", force="Only after a rebase"),
    writes=True,
    private=True,
    idempotent=True,
    finishes=True,
)

TOOLS: Final = {tool.name: tool for tool in (READ, SEARCH, CREATE, EDIT, RUN, PUSH)}
RULES: Final = {CREATE.name: "edit", EDIT.name: "edit", RUN.name: "run", PUSH.name: "push"}
"""The word of `workspace.approve` for each writing tool."""


def offered(spec: WorkspaceSpec) -> list[Tool]:
    """Return a model seat's tools, sorted by name."""
    if spec.tools == "none":
        return []
    writing = [] if spec.tools == "read" else [CREATE, EDIT, PUSH, RUN]
    ruled = (
        structs.replace(
            tool,
            insiders=is_for_insiders(spec.tools, writes=tool.name in RULES),
            setting="workspace.tools",
            approve=RULES.get(tool.name) in spec.approve,
        )
        for tool in (READ, SEARCH, *writing)
    )
    return sorted(ruled, key=lambda tool: tool.name)
