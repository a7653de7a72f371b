"""The tool `delegate`, for seats with `agent: {subagents: N}`.

With it, a model has up to N subagents research tasks side by side, and gets a report from each.
batch.py runs them.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from crewlet.company.sections.agent import AgentSpec
from crewlet.events.bodies import SubagentBatched
from crewlet.features.knowledge.learning.events import publish
from crewlet.framework.feature import Host, Parts
from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn

DELEGATE: Final = "delegate"
MAX_TASK_CHARS: Final = 8000
MAX_CALLS: Final = 5


async def setup(host: Host) -> Parts:
    return Parts(tools=(Delegation(host),))


class Delegation:
    """The `ToolSource` that offers `delegate` and carries out its calls."""

    def __init__(self, host: Host) -> None:
        self._host = host

    def _spec(self, turn: Turn) -> AgentSpec | None:
        """Return the seat's `agent` settings, or None if it may have no subagents."""
        company = self._host.company()
        seat = company.seat(turn.seat.handle)
        handler = company.handler_of(seat) if seat else None
        return handler.agent if handler and handler.agent and handler.agent.subagents else None

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        if (spec := self._spec(turn)) is None:
            return ()
        tasks = {"type": "array", "items": {"type": "string"}}
        tasks["description"] = "For each helper, all that it must know"
        tool = Tool(
            name=DELEGATE,
            description=f"Have helpers research up to {spec.subagents} tasks side by side. Each "
            "sees only its task, has your reading tools, and returns a short report.",
            parameters={"type": "object", "properties": {"tasks": tasks}, "required": ["tasks"]},
            max_calls=MAX_CALLS,
        )
        return (tool,)

    async def call(
        self, turn: Turn, name: str, arguments: Mapping[str, Any]
    ) -> ToolResult | Parked:
        if (spec := self._spec(turn)) is None or not turn.turn_id:
            return ToolResult(f"{DELEGATE} is not available outside a model's turn.", failed=True)
        if not _are_tasks(tasks := arguments.get("tasks"), spec.subagents):
            rule = f"1 to {spec.subagents} texts of at most {MAX_TASK_CHARS:,} characters"
            return ToolResult(f"`tasks` must be a list of {rule}.", failed=True)
        from crewlet.features.delegation.subagents.batch import (
            run_batch,  # a model's client is slow to import
        )

        models = [self._host.company().models[one] for one in spec.models]
        reports = await run_batch(turn, spec, models, list(tasks or ()), without=DELEGATE)
        ended = tuple(one.task for one in reports)
        handle = turn.seat.handle
        publish(
            self._host, SubagentBatched(agent_role=handle, turn_id=turn.turn_id, tasks=ended), turn
        )
        if parked := next((one.parked for one in reports if one.parked), None):
            return parked
        texts = (f"# Task {n}: {one.task.status}\n{one.text}" for n, one in enumerate(reports, 1))
        failed = all(one.status != "done" for one in ended)
        return ToolResult("\n\n".join(texts), failed=failed, whole=True)


def _are_tasks(tasks: object, most: int) -> bool:
    if not isinstance(tasks, list) or not 0 < len(tasks) <= most:
        return False
    return all(isinstance(one, str) and one.strip() and len(one) <= MAX_TASK_CHARS for one in tasks)
