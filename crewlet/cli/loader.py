"""Imports only the command that a command line names, because imports are most of its time."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from importlib import import_module
from typing import Final

from crewlet.cli.groups import SETTINGS, OrderedGroup
from crewlet.cli.runner import run_in

_NAMED_AS_THEIR_MODULE: Final = (
    "alarms apply artifact budget channel dashboard data dlq events iam integrations lesson page "
    "report retention revision run schedule seat send skill spend todo token tools turn usage "
    "webhook work workspace"
)
MODULE_OF: Final = {
    **{name: name for name in _NAMED_AS_THEIR_MODULE.split()},
    **dict.fromkeys(("answer", "approve", "refuse"), "todo"),
    **dict.fromkeys(("drain", "lease", "node", "status"), "fleet"),
    "ask": "channel",
    "chat": "send",
    "event": "events",
    "review": "decisions.review",
    "seats": "seat",
}
"""Any other first word loads all commands."""


def load(arguments: Sequence[str]) -> Callable[[], int]:
    """Return a function that runs the command line and returns its exit code."""
    name = arguments[0] if arguments else ""
    if name not in MODULE_OF:
        from crewlet.cli.app import run

        return partial(run, arguments)
    module = import_module(f"crewlet.cli.{MODULE_OF[name]}")
    root = OrderedGroup(commands=[getattr(module, name)], context_settings=SETTINGS)
    return partial(run_in, root, arguments)
