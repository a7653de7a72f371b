"""Tasks of schedules that 0.7.0 has left waiting on the real broker."""

import subprocess
import sys
from datetime import UTC, datetime, timedelta

import pytest

from tests.released.checkout import ROOT, checkout, environment

pytestmark = pytest.mark.real

BEFORE_THE_MARK = "5bd94408"

PROGRAM = """
import asyncio, re, sys
from datetime import UTC, datetime
from types import SimpleNamespace as Stub

from crewlet import Node
from crewlet.agents.models.scripted import ScriptedModel, standing_in
from crewlet.company import parse_company

DAY = datetime.fromisoformat(sys.argv[2])

def company(**texts):
    cron = f"1-3 9 {DAY.day} * *"
    entries = [{"name": name, "cron": cron, "text": text} for name, text in texts.items()]
    if "removed" in texts:
        entries[-1]["cron"] = f"5 9 {DAY.day} * *"
    model = {"openai": "m", "base_url": "http://127.0.0.1:9/v1", "context_tokens": 99000}
    dev = {"name": "dev", "handler": {"agent": {"models": ["m"]}}, "schedules": entries}
    return parse_company(str({"name": "Acme", "models": {"m": model}, "roles": [dev]}))

async def leave():
    from crewlet.features.schedule.feature import RunNow, run_now
    from crewlet.features.schedule.scheduler import Scheduler

    async with Node(company(kept="a", edited="b", removed="c"), web=False) as node:
        await node.drain()
        clock = Stub(now=lambda: DAY.replace(hour=9, minute=minute), monotonic=float)
        host = Stub(company=lambda: node.company, queue=node.queue, clock=clock, node_id="n")
        scheduler = Scheduler(host.company, node.queue, node.broker.store, clock, "n")
        for minute in range(6):
            await scheduler.tick(Stub(may_start=lambda now: True))
            for name in ("kept", "removed") if minute == 0 else ():
                assert [row async for row in run_now(host, RunNow(name), None)]
            for _ in range(110 * (minute == 1)):
                await node.send("dev", "filler", conversation="other")

async def work():
    with standing_in(model := ScriptedModel(lambda request: "Done.")):
        async with Node(company(kept="a", edited="new"), web=False) as node:
            await node.request("dev", "the last")
    for one in model.requests:
        for name, time in re.findall(r"(?s)Subject: (\\w+).*label: \\S+T(..:..)", one.text):
            print(name, time)

asyncio.run(leave() if sys.argv[1] == "old" else work())
"""


@pytest.mark.certifies(2020, 2021)
def test_they_are_skipped_unless_a_person_has_sent_them(tmp_path):
    day = datetime.now(UTC).replace(second=0, microsecond=0) - timedelta(days=3)
    for release, code in (("old", checkout(tmp_path / "code", BEFORE_THE_MARK)), ("new", ROOT)):
        command = [sys.executable, "-c", PROGRAM, release, day.isoformat()]
        ran = subprocess.check_output(command, cwd=tmp_path, env=environment(code), text=True)
    assert sorted(ran.splitlines()) == ["edited 09:03", "kept 09:00", "kept 09:03", "removed 09:00"]
