"""The keys `project` and `space`, and those that say which seats get their tools."""

from __future__ import annotations

from typing import Final

from crewlet.company.key import Key

AREA_KEYS: Final = {
    "project": Key(
        shape="line", example="ENG", about="Key of a project in the tracker; turns the tracker on."
    ),
    "space": Key(shape="line", example="eng", about="Key of a space of pages; turns pages on."),
}


def _tools_key(prefix: str) -> Key:
    return Key(
        shape="line",
        default="the outer level's, else all",
        choices=("all", "insiders", "read", "none"),
        example="read",
        about=f"Which `{prefix}_*` tools agents get; `insiders` lets only insiders' turns write.",
    )


AREA_TOOL_KEYS: Final = {"work_tools": _tools_key("work"), "page_tools": _tools_key("page")}
