"""Imports only the command that a command line names, because imports are most of its time."""

from collections.abc import Callable, Sequence
from functools import partial
from importlib import import_module
from typing import Final

from crewlet.cli.common.groups import SETTINGS, OrderedGroup
from crewlet.cli.common.runner import run_in

MODULE_OF: Final = {
    "alarms": "fleet.alarms",
    "answer": "decisions.todo",
    "apply": "fleet.apply",
    "approve": "decisions.todo",
    "artifact": "knowledge.artifact",
    "ask": "tasks.channel",
    "budget": "records.budget",
    "channel": "tasks.channel",
    "chat": "tasks.send",
    "dashboard": "people.dashboard",
    "data": "knowledge.data",
    "dlq": "tasks.dlq",
    "drain": "fleet.nodes",
    "event": "records.events",
    "events": "records.events",
    "iam": "people.iam",
    "integrations": "records.integrations",
    "lease": "fleet.nodes",
    "lesson": "knowledge.lesson",
    "node": "fleet.nodes",
    "page": "knowledge.page",
    "refuse": "decisions.todo",
    "report": "records.report",
    "retention": "fleet.retention",
    "review": "decisions.review",
    "revision": "fleet.revision",
    "run": "tasks.run",
    "schedule": "tasks.schedule",
    "seat": "seats.seat",
    "seats": "seats.seat",
    "send": "tasks.send",
    "skill": "knowledge.skill",
    "spend": "records.spend",
    "status": "fleet.nodes",
    "todo": "decisions.todo",
    "token": "people.token",
    "tools": "seats.tools",
    "turn": "records.turn",
    "up": "running.up",
    "usage": "records.usage",
    "webhook": "records.webhook",
    "work": "work.reads",
    "workspace": "seats.workspace",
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
