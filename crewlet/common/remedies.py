"""`Remedy` is the node's advice for a problem: a command for a shell, or a dashboard's button."""

import re
import shlex
from typing import Any, Final

from msgspec import Struct, structs

from crewlet.common.wording import argument


class Remedy(Struct, frozen=True):
    """`command` is what a shell runs. A button with `label` calls `verb` with `args` instead."""

    command: str
    label: str
    verb: str
    args: dict[str, Any]

    def __str__(self) -> str:
        return f"`{self.command}`"


COMMANDS: Final = (
    ("seat resume HANDLE", "Resume", "seat.resume"),
    ("seat unquiesce HANDLE", "Unquiesce", "seat.unquiesce"),
    ("seat attach HANDLE", "Attach the inbox", "seat.attach"),
    ("seat release HANDLE REASON", "Release", "seat.release"),
    ("node undrain NODE", "Undrain", "node.undrain"),
    ("secret set NAME", "Set key", "secret.set"),
    ("dlq replay IDS", "Retry", "dlq.replay"),
    ("dlq drop IDS", "Dismiss", "dlq.drop"),
    ("dlq show ID", "Show the message", "dlq.show"),
    ("dlq list", "Show the failed messages", "dlq.list"),
    ("spend --seat HANDLE", "Raise budget", "budget.ls"),
    ("run ls HANDLE", "Show what it waits for", "run.ls"),
    ("node ls", "Show the nodes", "node.ls"),
    ("why HANDLE", "Show why", "why"),
)
"""A command, the label of its button, and its verb. Words in capitals name the arguments."""

_OUTAGES: Final = ("provider", "setup", "budget")
"""Reasons for a hold that returns at once if its cause remains. A release is only another try."""

_QUOTED: Final = re.compile(r"`(crewlet [^`]{1,200})`")


def remedy(*words: str) -> Remedy:
    """Return the remedy with these words after `crewlet`. They must fit one of COMMANDS."""
    match = _matching_remedy(shlex.join(("crewlet", *words)), list(words))
    assert match is not None, words
    return match


def set_secret(name: str) -> Remedy:
    """Return the remedy `crewlet secret set` for a variable.

    `remedy` would take a variable that is really called NAME for the placeholder.
    """
    command = f"crewlet secret set {argument(name)}"
    return structs.replace(remedy("secret", "set", "name"), command=command, args={"name": name})


def remedies_in(advice: str) -> tuple[Remedy, ...]:
    """Return a remedy for each known `crewlet` command in backticks in the text `advice`."""
    remedies = map(remedy_of, dict.fromkeys(_QUOTED.findall(advice)))
    return tuple(filter(None, remedies))


def remedy_of(command: str) -> Remedy | None:
    """Return None for a command that has no button, has other options, or has a placeholder."""
    try:
        words = shlex.split(command)[1:]
    except ValueError:
        return None
    return _matching_remedy(command, words)


def _matching_remedy(command: str, words: list[str]) -> Remedy | None:
    for pattern, label, verb in COMMANDS:
        if (args := _arguments(pattern.split(), words)) is not None:
            is_only_a_retry = args.get("reason") in _OUTAGES
            return Remedy(command, "Try now" if is_only_a_retry else label, verb, args)
    return None


def _arguments(pattern: list[str], words: list[str]) -> dict[str, Any] | None:
    """Match the `words` to a pattern of COMMANDS, and return the arguments, or None.

    A placeholder that was not filled in, such as HANDLE itself, does not match.
    """
    if len(pattern) != len(words):
        return None
    args: dict[str, Any] = {}
    for name, value in zip(pattern, words, strict=True):
        if name.isupper() and value != name and not value.startswith("-"):
            args[name.lower()] = [value] if name == "IDS" else value
        elif name.isupper() or name != value:
            return None
    return args
