"""Each chore of a node survives an error that nobody foresaw, and stops with the node."""

import ast
import asyncio
from fnmatch import fnmatch

import pytest

from crewlet.broker.memory import MemoryBroker
from crewlet.common import chores
from crewlet.company import parse_company
from crewlet.node import Node
from tests.node.operated import Operated
from tests.test_tidy import SOURCES, calls, name_of

COMPANY = """
name: Acme
iam: true
project: WEB
space: docs
artifacts: true
notify: {url: "${NOTIFY_URL}"}
roles:
  - {name: Dev}
  - {name: Ada, kind: human}
"""

OF_OTHER_NODES = {
    "refill": "a NATS broker",
    "replicas": "a cluster",
    "custody": "a cluster with leaves",
    "hand-over": "a leaf",
    "gauges": "an OTLP endpoint",
    "long-activities": "a terminal",
    "live-deltas": "an open dashboard",
    "embedding": "a model for the search",
    "copy *": "a read of the usage",
    "requests *": "an open request",
    "item-watch *": "a turn on an item",
    "bases *": "a repository",
    "landings *": "a repository",
    "lineage": "a repository",
    "forge": "a forge",
    "*-poll": "a polled repository",
    "*-poller": "a polled repository",
}
"""Chores that the node of this test does not have, and what they need. `Chores.run` is the same."""


class Unforeseen(Exception):
    pass


def declared():
    """Yield the name of each chore that the source spells out, with `*` for a variable part."""
    for path in SOURCES:
        for call, function in calls(path):
            if function in ("Chore", "Singleton") and "/testing/" not in name_of(path):
                name = call.args[0]
                if isinstance(name, ast.Constant | ast.JoinedStr):
                    parts = getattr(name, "values", [name])
                    yield "".join(p.value if isinstance(p, ast.Constant) else "*" for p in parts)


class Saboteur:
    """Makes the rounds of each chore raise until it is `mended`, and notes the next round."""

    def __init__(self, monkeypatch):
        self.mended = set()
        self.resumed = set()
        run = chores.Chores.run

        async def run_sabotaged(registry, chore):
            work = chore.round

            async def fail_or_work():
                if chore.name not in self.mended:
                    raise Unforeseen(f"a bug in {chore.name}")
                self.resumed.add(chore.name)
                await work()

            chore.round = fail_or_work
            chore.first_s = 0
            await run(registry, chore)

        monkeypatch.setattr(chores.Chores, "run", run_sabotaged)
        monkeypatch.setattr(chores, "LONGEST_RETRY_S", 0.02)
        monkeypatch.setattr(chores, "RECOVERED_S", 0.1)
        monkeypatch.setattr(chores.log, "error", lambda *args, **fields: None)  # slow tracebacks

    def mend_those_in(self, alarms, running):
        texts = " ".join(one["text"] for one in alarms if one["code"] == "chore_failing")
        self.mended |= {one for one in running if f"`{one}`: Unforeseen: a bug in {one}" in texts}

    def has_not_resumed(self, patterns):
        return sorted(p for p in patterns if not any(fnmatch(name, p) for name in self.resumed))


@pytest.mark.real
@pytest.mark.certifies(3250, 3251, 3252)
def test_each_chore_is_named_by_the_alarm_and_goes_on(monkeypatch, tmp_path):
    saboteur = Saboteur(monkeypatch)
    expected = set(declared()) - OF_OTHER_NODES.keys()
    company = parse_company(COMPANY, env={"NOTIFY_URL": "http://127.0.0.1:9/"})
    monkeypatch.setattr("crewlet.features.supervision.report.sender.Sender._send", never_sent)

    async def main():
        broker = MemoryBroker().client("n1")
        async with Node(company, broker=broker, data=tmp_path, web=False) as node:
            operated = Operated(node)
            deadline = asyncio.get_running_loop().time() + 60
            while True:
                running = {chore.name for chore in node.parts.chores.running()}
                waiting = saboteur.has_not_resumed(expected | running)
                if not waiting:
                    break
                assert asyncio.get_running_loop().time() < deadline, " ".join(waiting)
                saboteur.mend_those_in(await operated.ask("alarms"), running)
                await asyncio.sleep(0.01)
        assert node.parts.chores.running() == []
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(main())
    assert len(saboteur.resumed) > 40


async def never_sent(*args):
    return True
