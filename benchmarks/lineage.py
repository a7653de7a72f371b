"""The time and the broker requests of a merge, as its chat and its goal grow.

The handlers are Python functions and the check is `true`, so what is left is git and the node.
"""

import asyncio
import json
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from statistics import median
from typing import Final
from unittest.mock import patch

from actors.admin import Refused
from benchmarks.report import Report
from benchmarks.task_projects import sh
from crewlet import Node, Turn
from crewlet.agents.models.scripted import ScriptedModel
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.company import parse_company
from crewlet.events import Event, types
from crewlet.events.bodies.tasks import WorkChecked
from crewlet.testing.local_company import LocalCompany

WITHIN_S: Final = 120.0
CHAT: Final = "plans"
APPROVER: Final = "test"
"""The caller of `LocalCompany.ask`. After over 100 messages, only their writer can approve."""
COMMIT: Final = "git -c user.name=A -c user.email=a@b commit -qm Work"

type Fill = Callable[[LocalCompany, int, int], Awaitable[None]]


def run(*, quick: bool) -> Report:
    report = Report("lineage")
    items = 1 if quick else 7
    asyncio.run(_compare(report, "messages", fill_chat, (2, 4) if quick else (10, 1000), items))
    asyncio.run(_compare(report, "parts", fill_goal, (2, 4) if quick else (10, 200), items))
    return report


async def _compare(
    report: Report, what: str, fill: Fill, sizes: tuple[int, int], items: int
) -> None:
    """The two nodes take turns, and a ratio refers to the smaller size."""
    async with running() as small, running() as large:
        for company, size in zip((small, large), sizes, strict=True):
            await fill(company, size, items)
        rounds = [[await merge_next(one) for one in (small, large)] for _ in range(items)]
    for column, (metric, unit) in enumerate((("from the yes to merged", "ms"), ("requests", ""))):
        usual, grown = (median(one[at][column] for one in rounds) for at in (0, 1))
        report.add(f"{sizes[0]:,} {what}", metric, unit or "count", usual)
        report.add(f"{sizes[1]:,} {what}", metric, unit or "count", grown, grown / usual)


async def _handle(turn: Turn) -> str | None:
    """Lead files as many items as a message "file N" says, and Dev does them."""
    event = turn.events[0]
    if turn.seat.handle == "lead":
        for number in range(int(event.body[5:]) if event.body.startswith("file ") else 0):
            await turn.call_tool("work_create", {"title": f"Work {number}", "assignee": "dev"})
        return "Noted." if event.type == types.TASK_ASSIGNED else None
    if event.event_type != "item.created" or turn.work_item is None or turn.workspace is None:
        return None
    key = turn.work_item.id
    script = f"touch {key}; git add .; {COMMIT}; git push -q origin HEAD"
    await asyncio.to_thread(sh, turn.workspace, script)
    await turn.call_tool("work_update", {"key": key, "state": "done"})
    return "Done."


@asynccontextmanager
async def running() -> AsyncIterator[LocalCompany]:
    """A node with a real broker, whose seat Dev has `merge: ask`."""
    workspace: dict[str, object] = {
        "repo": "app",
        "check": "true",
        "merge": "ask",
        "sandbox": "off",
    }
    workspace |= {"push": ["refs/*"]}
    roles = [
        {"name": "Ada", "kind": "human"},
        {"name": "Lead"},
        {"name": "Dev", "workspace": workspace},
    ]
    company = parse_company(json.dumps({"name": "A", "project": "ENG", "roles": roles}))
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        sh(folder, f"git init -qb main app; cd app; touch a; git add a; {COMMIT}")
        node = Node(company, turn=_handle, folder=folder, data=folder / "data", web=False)
        async with node:
            yield LocalCompany(node, ScriptedModel())


async def fill_chat(company: LocalCompany, messages: int, items: int) -> None:
    """The first message has Lead file the items. All later ones are words for their work."""
    await company.node.request("lead", f"file {items}", conversation=CHAT)
    await _until(lambda: len(company.approvals) == items)
    for number in range(1, messages):
        await company.node.request("lead", f"Thought {number}", conversation=CHAT, sender=APPROVER)


async def fill_goal(company: LocalCompany, parts: int, items: int) -> None:
    """Dev has some of the parts, and the others stay open."""
    goal = (await company.work.create(title="Goal"))["key"]
    for number in range(parts):
        assignee = "dev" if number >= parts - items else "ada"
        await company.work.create(title=f"Part {number}", parent=goal, assignee=assignee)
    await _until(lambda: len(company.approvals) == items)


async def merge_next(company: LocalCompany) -> tuple[float, int]:
    """Return the milliseconds from a yes to its merge, and the node's requests in that time."""
    merged = asyncio.Event()

    def note(topic: str, event: Event) -> None:
        if event.type == WorkChecked.TYPE and event.value("verdict", str, "") == "merged":
            merged.set()

    company.node.queue.add_listener(note)
    broker = company.node.broker
    assert isinstance(broker, JetStreamBroker)
    connection = broker._connection
    async with asyncio.timeout(WITHIN_S):
        while True:
            await company.idle(timeout_s=WITHIN_S)
            await _until(lambda: bool(company.approvals))
            # A request cannot quote so many messages, so the yes comes from a review.
            id = company.approvals[0].id
            shown = "".join(one["listing"] for one in await company.ask("workspace.review", of=id))
            # New words renew a request, and the yes to the earlier one is refused.
            with patch.object(connection, "send", wraps=connection.send) as sent, suppress(Refused):
                began = time.perf_counter()
                await company.ask("run.answer", handle="dev", run_id=id, text="yes", shown=shown)
                await merged.wait()
                return 1000 * (time.perf_counter() - began), sent.call_count


async def _until(is_so: Callable[[], bool]) -> None:
    async with asyncio.timeout(WITHIN_S):
        while not is_so():  # noqa: ASYNC110 - no event says that a request has opened
            await asyncio.sleep(0.05)
