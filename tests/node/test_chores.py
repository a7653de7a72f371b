"""Each chore of a node survives an error that nobody foresaw, and stops with the node.

No node has all chores, so each test plays one kind of node."""

import ast
import asyncio
import subprocess
from fnmatch import fnmatch

import httpx2
import pytest
from opentelemetry.sdk.metrics import MeterProvider

from actors.delivery import Mailbox
from actors.tasks import cancel_and_wait
from crewlet import topics
from crewlet.agents.models.scripted import Step
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.replication import Replication
from crewlet.broker.settings import ClusterSettings, LeafSettings, StreamSettings
from crewlet.common import chores
from crewlet.company import NodeIdentity, NodeSettings, parse_company
from crewlet.features.monitoring.telemetry import feature as telemetry
from crewlet.node import Node
from crewlet.node.console.printer import Console, Progress
from tests.broker.cluster import SECRET, free_ports
from tests.broker.leaves import LEAF_SECRET
from tests.features.derived.endpoint import Endpoint, search_key
from tests.features.landing.forge.scene import played
from tests.features.supervision.board.team import in_team
from tests.node.operated import Operated
from tests.test_tidy import SOURCES, calls, name_of
from tests.web.live.clients import connected

pytestmark = pytest.mark.certifies(3250, 3251, 3252)

COMPANY = """
name: Acme
iam: true
project: WEB
space: docs
artifacts: true
notify: {url: "${NOTIFY_URL}"}
roles:
  - {name: Dev, workspace: {repo: "${REPO}", check: "true", merge: auto}}
  - {name: Ada, kind: human}
"""

OF_AN_ITEM = {"item-watch *", "requests *"}
OF_A_FORGE = {"forge", "*-poll", "*-poller"}
OF_A_MEMBER = {"refill", "custody"}
OF_A_LEAF = {"hand-over", "leaf-link", "copy-source * *"}
"""The node of the first test must have each chore of the source that is not in these sets."""

PATIENCE_S = 60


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
        self.running = []
        self.resumed = set()
        self.spared = set()
        run = chores.Chores.run

        async def run_sabotaged(registry, chore):
            work = chore.round

            async def fail_or_work():
                if chore.name in self.mended:
                    self.resumed.add(chore.name)
                elif chore.name not in self.spared:
                    raise Unforeseen(f"a bug in {chore.name}")
                await work()

            chore.round = fail_or_work
            chore.first_s = 0
            self.running.append(chore.name)
            try:
                await run(registry, chore)
            finally:
                self.running.remove(chore.name)

        monkeypatch.setattr(chores.Chores, "run", run_sabotaged)
        monkeypatch.setattr(chores, "LONGEST_RETRY_S", 0.02)
        monkeypatch.setattr(chores, "RECOVERED_S", 0.1)
        monkeypatch.setattr(chores.log, "error", lambda *args, **fields: None)  # slow tracebacks

    async def mend(self, operated, expected):
        """Mend each chore that the alarm names, until the running and expected ones go on."""
        deadline = asyncio.get_running_loop().time() + PATIENCE_S
        while waiting := self._has_not_resumed({*expected, *self.running}):
            assert asyncio.get_running_loop().time() < deadline, ", ".join(waiting)
            alarms = await operated.ask("alarms")
            texts = " ".join(one["text"] for one in alarms if one["code"] == "chore_failing")
            self.mended |= {
                one for one in self.running if f"`{one}`: Unforeseen: a bug in {one}" in texts
            }
            await asyncio.sleep(0.01)

    def _has_not_resumed(self, patterns):
        return sorted(p for p in patterns if not any(fnmatch(name, p) for name in self.resumed))


@pytest.fixture
def saboteur(monkeypatch):
    yield (saboteur := Saboteur(monkeypatch))
    assert saboteur.running == []


async def never_sent(*args):
    return True


async def all_current():
    return Replication()


@pytest.mark.real
def test_each_chore_is_named_by_the_alarm_and_goes_on(saboteur, monkeypatch, tmp_path):
    expected = set(declared()) - OF_AN_ITEM - OF_A_FORGE - OF_A_MEMBER - OF_A_LEAF
    repo = tmp_path / "repo.git"
    subprocess.run(["git", "init", "-q", "--bare", repo], check=True)
    env = {"NOTIFY_URL": "https://notify.invalid/", "REPO": str(repo)}
    company = parse_company(COMPANY + search_key(), env=env)
    monkeypatch.setattr("crewlet.features.supervision.report.sender.Sender._send", never_sent)
    meters = MeterProvider(shutdown_on_exit=False)
    monkeypatch.setattr(telemetry, "_global_meter_provider", lambda: meters)
    Endpoint(monkeypatch)

    async def watch_the_dashboard(node):
        async with connected(node):
            await asyncio.Event().wait()

    async def main():
        broker = MemoryBroker().client("n1")
        broker.replication = all_current
        settings = NodeSettings(stream=StreamSettings(replicas=3))
        data = tmp_path / "data"
        async with Node(company, settings=settings, broker=broker, data=data, web=False) as node:
            operated = Operated(node)
            await saboteur.mend(operated, ())
            terminal = Progress(Console(quiet=True), node, data).long_activities()
            users = [terminal, watch_the_dashboard(node), operated.ask("history.usage")]
            tasks = [asyncio.create_task(one) for one in users]
            await saboteur.mend(operated, expected)
            await cancel_and_wait(*tasks)
        assert saboteur.running == []
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(main())
    assert len(saboteur.resumed) > 50


@pytest.mark.slow
def test_the_chores_of_a_turn_on_an_item_and_of_its_request_go_on(saboteur):
    async def story(team):
        await saboteur.mend(team.first, ())
        await team.new(assignee="dev", wait_s=0)
        await saboteur.mend(team.first, OF_AN_ITEM)

    in_team(story, lambda *_: Step("deploy", {}))


@pytest.mark.slow
def test_the_chores_of_a_forge_go_on(saboteur, monkeypatch):
    nothing_new = httpx2.MockTransport(lambda request: httpx2.Response(200, json=[]))
    monkeypatch.setattr(
        "crewlet.features.outbound.api.open_client",
        lambda url: httpx2.AsyncClient(transport=nothing_new),
    )
    polled = 'integrations: {github: {poll: [acme/app], token: "${T}"}}'
    played(lambda scene, forge: saboteur.mend(scene.first, OF_A_FORGE), more=polled)


@pytest.mark.real
def test_the_chores_of_a_member_and_of_its_leaf_go_on(saboteur, tmp_path):
    port, leaf_port = free_ports(2)
    cluster = ClusterSettings(
        name="test",
        port=port,
        peers=(f"127.0.0.1:{port}",),
        secret=SECRET,
        leaf_port=leaf_port,
        leaf_secret=LEAF_SECRET,
    )
    leaf = LeafSettings(urls=(f"127.0.0.1:{leaf_port}",), secret=LEAF_SECRET)
    audit = Mailbox(topics.inbox("dev"), "audit")

    def node_of(identity, stream):
        settings = NodeSettings(node=identity, stream=stream)
        company = parse_company("{name: Acme, roles: [{name: Dev}]}")
        return Node(company, settings=settings, data=tmp_path / identity.id, web=False)

    async def main():
        async with node_of(NodeIdentity(id="hub"), StreamSettings(cluster=cluster)) as member:
            await saboteur.mend(Operated(member), OF_A_MEMBER)
            saboteur.spared.add("leaf-link")  # a leaf cannot start without it
            identity = NodeIdentity(id="edge", roles=("seats",))
            async with node_of(identity, StreamSettings(leaf=leaf)) as edge:
                saboteur.spared.clear()
                await edge.broker.ensure(audit)
                await edge.broker.fetch(await edge.broker.attach(audit, 0), 1, 0.01)
                await saboteur.mend(Operated(edge), OF_A_LEAF)
        assert saboteur.running == []

    asyncio.run(main())
