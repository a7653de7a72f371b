"""Decides which tools a turn lacks because of an outsider, and words that. No I/O.

An outsider is a sender from outside the company. Their turn gets only the tools that the company
file opens to them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from crewlet.turns.contract.branch import listed
from crewlet.turns.contract.tool import Tool

WITHHELD: Final = "withheld"
"""The key of the log's note."""

NAMED: Final = 8


def is_offered(tool: Tool, *, insiders: bool, limit: tuple[str, ...]) -> bool:
    """`limit` has the prefixes to which the tools for insiders are limited, if any."""
    return not tool.insiders or (insiders and tool.name.startswith(limit or ""))


def by_setting(tools: Iterable[Tool], offered: Collection[str]) -> dict[str, str]:
    """Name the withheld tools, by the key of the company file that opens them."""
    groups: dict[str, list[Tool]] = {}
    for tool in sorted(tools, key=lambda tool: tool.name):
        if tool.setting:
            groups.setdefault(tool.setting, []).append(tool)
    named = {setting: _names(group, offered) for setting, group in groups.items()}
    return {setting: names for setting, names in named.items() if names}


def _names(group: Sequence[Tool], offered: Collection[str]) -> str:
    names = [tool.name for tool in group if tool.name not in offered]
    if len(names) == len(group) and not group[0].server:
        names = list(dict.fromkeys(f"{name.partition('_')[0]}_*" for name in names))
    return listed(names, NAMED) if names else ""


def refusal(tool: Tool, *, insiders: bool) -> str:
    """What the caller of a withheld tool gets."""
    why = "its item has a stranger's words" if insiders else "an outsider woke it"
    return (
        f"There is no tool {tool.name!r} in this turn, because {why}. "
        f"An operator can open it with `{tool.setting}`."
    )
