"""A real node with one agent, whose scripted model works on items in a repository."""

import asyncio
import json
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from crewlet import Node
from crewlet.agents.models.scripted import URL, ModelRequest, ScriptedModel, Step, standing_in
from crewlet.company import parse_company
from crewlet.framework.feature import Feature
from crewlet.testing.local_company import LocalCompany

WITHIN_S: Final = 3600.0


class Plan:
    """The model. It notes when it is asked and when it answers, which is `think_s` later."""

    def __init__(self) -> None:
        self.steps: list[Step] = []
        self.think_s = 0.0
        self.asked_at: list[float] = []
        self.answered_at: list[float] = []

    async def __call__(self, request: ModelRequest) -> str | Step:
        self.asked_at.append(time.perf_counter())
        await asyncio.sleep(self.think_s)
        self.answered_at.append(time.perf_counter())
        return self.steps.pop(0) if self.steps else "Done."

    def follow(self, *steps: Step, think_s: float = 0.0) -> None:
        self.steps = list(steps)
        self.think_s = think_s
        self.asked_at = []
        self.answered_at = []


@asynccontextmanager
async def running(
    folder: Path, workspace: Mapping[str, object], *features: Feature
) -> AsyncIterator[tuple[LocalCompany, Plan]]:
    company = {
        "name": "A",
        "project": "ENG",
        "models": {"m": {"openai": "m", "base_url": URL, "context_tokens": 200_000}},
        "handler": {"agent": {"models": ["m"], "rounds": 50}},
        "workspace": {"merge": "auto", "network": [], "read": [], **workspace},
        "roles": [{"name": "Ada", "kind": "human"}, {"name": "Dev", "memory": False}],
    }
    text = json.dumps(company)
    plan = Plan()
    model = ScriptedModel(plan)
    with standing_in(model):
        node = Node(parse_company(text), folder=folder, data=folder / "data", web=False)
        node.features.extend(features)
        async with node:
            yield LocalCompany(node, model), plan


async def finish_item(company: LocalCompany, plan: Plan, key: str, *steps: Step) -> None:
    """File the next item, and wait for the turn that takes these steps, pushes and claims it."""
    claim = Step("work_update", {"key": key, "state": "done"})
    plan.follow(*steps, Step("workspace_push", {"message": "Work"}), claim)
    company.turns.clear()
    await company.ask("state.write", verb="work.new", args={"title": "Work", "assignee": "dev"})
    async with asyncio.timeout(WITHIN_S):
        while not any(one.conversation_key.endswith(key) for one in company.turns):  # noqa: ASYNC110
            await asyncio.sleep(0.01)
