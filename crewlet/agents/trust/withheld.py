"""Decides which tools a turn does not get because of an outsider, and explains that. No I/O.

An outsider is a sender from outside the company. Their turn gets only the tools that the company
file opens to them.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from crewlet.turns.contract.branch import listed
from crewlet.turns.contract.tool import Tool

WITHHELD: Final = "withheld"
"""The key of the note in the conversation log that lists the withheld tools."""

MAX_NAMED_TOOLS: Final = 8
"""How many withheld tools are named for each setting. The rest are counted."""


def is_offered(tool: Tool, *, insiders: bool, limit: tuple[str, ...]) -> bool:
    """Whether a turn gets this tool. `insiders` says that no outsider has woken the turn.

    If `limit` is not empty, a tool for insiders must also have a name with one of these prefixes.
    That is so on an item that has a stranger's words.
    """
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
    """List the tools of the group that are not offered, or return '' if all are.

    If a whole group of built-in tools is withheld, it is shortened to patterns such as `work_*`.
    """
    names = [tool.name for tool in group if tool.name not in offered]
    if len(names) == len(group) and not group[0].server:
        names = list(dict.fromkeys(f"{name.partition('_')[0]}_*" for name in names))
    return listed(names, MAX_NAMED_TOOLS) if names else ""


def refusal(tool: Tool, *, insiders: bool) -> str:
    """Return the error text for a call of a withheld tool."""
    why = "its item has a stranger's words" if insiders else "an outsider woke it"
    return (
        f"There is no tool {tool.name!r} in this turn, because {why}. "
        f"An operator can open it with `{tool.setting}`."
    )
