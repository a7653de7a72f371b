"""Turns the commands that a node advises into verbs with arguments, for a browser's buttons."""

from __future__ import annotations

import re
import shlex
from typing import Any, Final

from msgspec import Struct


class Remedy(Struct, frozen=True):
    """`command` is what a shell runs, and `verb` with `args` the same for the API."""

    command: str
    label: str
    verb: str
    args: dict[str, Any]


COMMANDS: Final = (
    ("seat resume HANDLE", "Resume", "seat.resume"),
    ("seat unquiesce HANDLE", "Unquiesce", "seat.unquiesce"),
    ("seat attach HANDLE", "Attach the inbox", "seat.attach"),
    ("seat keep HANDLE", "Keep its messages", "seat.keep"),
    ("seat release HANDLE REASON", "Release", "seat.release"),
    ("node undrain NODE", "Undrain", "node.undrain"),
    ("secret set NAME", "Set key", "secret.set"),
    ("dlq replay IDS", "Retry", "dlq.replay"),
    ("dlq drop IDS", "Drop", "dlq.drop"),
    ("dlq show ID", "Show the message", "dlq.show"),
    ("dlq list", "Show failed work", "dlq.list"),
    ("spend --seat HANDLE", "Raise budget", "budget.ls"),
    ("budget ls HANDLE", "Raise budget", "budget.ls"),  # the advice of older nodes
    ("run ls HANDLE", "Show what it waits for", "run.ls"),
    ("node ls", "Show the nodes", "node.ls"),
    ("why HANDLE", "Show why", "why"),
)
"""A command, the label of its button, and its verb. Words in capitals name the arguments."""

_OUTAGES: Final = ("provider", "setup", "budget")
"""These holds return at once if their cause remains, so releasing one is only another try."""

_QUOTED: Final = re.compile(r"`(crewlet [^`]{1,200})`")


def remedies_in(advice: str) -> tuple[Remedy, ...]:
    """Return the remedies for the commands that stand between backticks in a node's advice."""
    found = map(remedy_of, dict.fromkeys(_QUOTED.findall(advice)))
    return tuple(remedy for remedy in found if remedy is not None)


def remedy_of(command: str) -> Remedy | None:
    """Return None for a command that has no button, has other options, or has a placeholder."""
    try:
        given = shlex.split(command)[1:]
    except ValueError:
        return None
    for pattern, label, verb in COMMANDS:
        if (args := _arguments(pattern.split(), given)) is not None:
            again = args.get("reason") in _OUTAGES
            return Remedy(command, "Try now" if again else label, verb, args)
    return None


def _arguments(pattern: list[str], given: list[str]) -> dict[str, Any] | None:
    if len(pattern) != len(given):
        return None
    args: dict[str, Any] = {}
    for name, value in zip(pattern, given, strict=True):
        if name.isupper() and value != name and not value.startswith("-"):
            args[name.lower()] = [value] if name == "IDS" else value
        elif name.isupper() or name != value:
            return None
    return args
