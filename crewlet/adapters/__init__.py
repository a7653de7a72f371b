"""Makes a handler from an agent of pydantic-ai, LangGraph or OpenAI Agents.

    handler = pydantic_ai(agent)      # in the company file: handler: {python: "desk:handler"}

The agent keeps its model, instructions and tools. It gains the seat's tools, role and conversation,
its requests are reserved in the seat's budgets, and a turn that is run again goes on from the
logged round. Each function imports its library, and raises ConfigError if that is missing.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any

from crewlet.common.extras import install_command
from crewlet.errors import ConfigError
from crewlet.turns.contract.turn import Outcome, Turn

__all__ = ["langgraph", "openai_agents", "pydantic_ai"]


def pydantic_ai(
    agent: Any, *, deps: Callable[[Turn], Any] | None = None, stream: bool = False, **options: Any
) -> Callable[[Turn], Awaitable[Outcome]]:
    """Return a handler that runs `agent`, a `pydantic_ai.Agent`.

    `deps` makes a run's dependencies from the turn. `options` are passed to `agent.run`.
    With `stream`, the model's text goes into the turn's draft.
    """
    with _needing("pydantic-ai"):
        from crewlet.adapters.for_pydantic_ai import PydanticAi
    return PydanticAi(agent, deps, options, stream)


def langgraph(
    build: Any, *, stream: bool = False, **config: Any
) -> Callable[[Turn], Awaitable[Outcome]]:
    """Return a handler that runs a graph whose state has `messages`.

    `build(tools)` returns the compiled graph for a turn. A graph that needs none of the seat's
    tools may be passed itself. `config` is the run's; its `configurable` gains `turn`.
    With `stream`, the model's text goes into the turn's draft.
    """
    with _needing("langgraph"):
        from crewlet.adapters.for_langgraph import LangGraph
    return LangGraph(build, config, stream)


def openai_agents(
    agent: Any,
    *,
    context: Callable[[Turn], Any] | None = None,
    stream: bool = False,
    **options: Any,
) -> Callable[[Turn], Awaitable[Outcome]]:
    """Return a handler that runs `agent`, an `agents.Agent`.

    `context` makes a run's context from the turn. `options` are passed to `Runner.run`.
    With `stream`, the model's text goes into the turn's draft.
    """
    with _needing("openai-agents"):
        from crewlet.adapters.for_openai_agents import OpenAiAgents
    return OpenAiAgents(agent, context, options, stream)


@contextmanager
def _needing(package: str) -> Iterator[None]:
    try:
        yield
    except ImportError as error:
        command = install_command("--upgrade", package)
        raise ConfigError(
            f"this adapter needs a current {package}: `{command}` ({error})"
        ) from error
