"""The values of the keys that say which turns get a group of built-in tools."""

from typing import Final

PRIVATE: Final = "private"
"""The default: all tools for insiders' turns, and none for others."""

CHOICES: Final = (PRIVATE, "insiders", "all", "read", "none")

ABOUT: Final = "An outsider's turn gets none with `private`, and the reading ones with `insiders`."


def is_for_insiders(setting: str, *, writes: bool) -> bool:
    """Whether an outsider's turn lacks such a tool."""
    return setting == PRIVATE or (writes and setting == "insiders")


def may_write(setting: str, *, outsider: bool) -> bool:
    """Whether a turn gets the writing tools."""
    return setting == "all" or (not outsider and setting in (PRIVATE, "insiders"))
