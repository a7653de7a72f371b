"""Builds a handler from its specification, and refuses one that cannot work."""

from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Any

from crewlet.agents.handlers.callable import CallableHandler
from crewlet.agents.handlers.command import CommandHandler, checked_program
from crewlet.agents.handlers.overdue import OverdueCalls
from crewlet.common.user_code import checked, load
from crewlet.company.sections.handler import HandlerSpec
from crewlet.company.sections.models import ModelSpec
from crewlet.errors import ConfigError
from crewlet.turns.contract.handler import Handler, OnOverdue, ignore_overdue


def build_handler(
    spec: HandlerSpec,
    *,
    on_overdue: OnOverdue = ignore_overdue,
    folder: Path | None = None,
    secrets: Collection[str] = (),
    strays: OverdueCalls | None = None,
    models: Mapping[str, ModelSpec] | None = None,
) -> Handler:
    """Build the handler that `spec` describes. Raise ConfigError if it is invalid.

    `folder` is the company file's folder: it is searched for modules, and commands run in it (by
    default in the node's working directory). `secrets` are values to remove from a command's
    environment. `strays` is the node's registry of calls that outlived their turns. `models` are
    the company's, for an `agent`.
    """
    agent, program = spec.agent, spec.program
    if sum(map(bool, (spec.python, spec.command, spec.openai, agent, program))) != 1:
        raise ConfigError(
            "a handler needs exactly one of 'python', 'command', 'openai', 'agent' and 'program'"
        )
    if program:
        from crewlet.agents.programs.handler import ProgramHandler

        checked_program(program.command, folder)
        return ProgramHandler(program, spec.timeout_s, on_overdue, folder)
    if agent:
        from crewlet.agents.handler import Agent

        return CallableHandler(Agent(agent, models or {}), spec.timeout_s, on_overdue, strays)
    if spec.openai:
        # Imported late, because the HTTP client is slow to import.
        from crewlet.agents.handlers.openai import OpenAi

        return CallableHandler(OpenAi(spec.openai), spec.timeout_s, on_overdue, strays)
    if spec.python:
        return CallableHandler(load(spec.python, folder), spec.timeout_s, on_overdue, strays)
    checked_program(spec.command, folder)
    return CommandHandler(spec.command, spec.timeout_s, on_overdue, folder, secrets)


def wrap(
    function: Callable[..., Any],
    timeout_s: float = 0,
    *,
    on_overdue: OnOverdue = ignore_overdue,
    strays: OverdueCalls | None = None,
) -> Handler:
    """Make a handler from a sync or async callable. A timeout of 0 means no limit."""
    # Not the repr, which for a partial shows its arguments, such as a key.
    name = getattr(function, "__qualname__", type(function).__qualname__)
    return CallableHandler(checked(function, name), timeout_s, on_overdue, strays)
