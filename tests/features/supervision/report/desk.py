"""A node with each way in which work can reach the seat `dev`, and what each sender is told."""

import asyncio
import hmac
import json
from unittest.mock import patch

import httpx2

from actors.system import LoopClock, SystemClock, run_virtual
from crewlet import Node, topics
from crewlet.agents.models.scripted import ScriptedModel, Step, standing_in
from crewlet.broker.memory import MemoryBroker
from crewlet.company import parse_company
from crewlet.errors import TaskFailed
from crewlet.events import Trace
from crewlet.features.outbound import Poster, hook
from crewlet.framework.feature import Parts
from crewlet.turns.hooks import TurnHooks
from crewlet.web import make_app
from tests.features.landing.checks.shop import make_repository
from tests.features.outbound import scene
from tests.features.outbound.vendors import TOKENS, VENDORS, Vendors
from tests.node.operated import Operated
from tests.web.scene import SECRET

FILTERED = "The provider's filter stops this answer."
WRITE = Step("work_create", {"title": "Half", "assignee": "ada"})
ASK = "Ask dev."


def company_with(dev, top):
    contact = {"github_login": "octo-dev", "gitlab_username": "octo-dev", "slack_user_id": "UDEV"}
    role = {
        "name": "Dev",
        "contact": contact | {"mattermost_user_id": "devid", "atlassian_account_id": "acc-dev"},
        "tokens": {vendor: f"${{{vendor}}}" for vendor in VENDORS},
        "answers": "post",
        "handler": {"agent": {"models": ["m"]}},
        "schedules": [{"name": "poll", "cron": "0 0 29 2 *", "text": "Look."}],
    }
    routed = ("slack/slash_command", "slack/shortcut", "mattermost/*", "jira/*", "generic/ci/*")
    company = {
        "name": "Acme",
        "project": "ENG",
        "work_tools": "all",
        "models": {"m": {"openai": "m", "base_url": "http://m.test/v1", "context_tokens": 99_000}},
        "api_urls": {vendor: f"http://127.0.0.1/{vendor}" for vendor in VENDORS},
        "integrations": {
            "generic": {"ci": {"secret": "${SECRET}", "header": "X-Signature", "event": "status"}}
        },
        "routes": [{"event": event, "to": "dev"} for event in routed],
        "retry": {"attempts": 2},
        "stalled_after_s": 2,
        "notify": {"url": "${HOOK}"},
        "roles": [
            {"name": "Ada", "kind": "human"},
            {key: value for key, value in (role | dev).items() if value is not None},
            {"name": "Ops", "handler": {"agent": {"models": ["m"]}}},
        ],
    }
    return json.dumps(company | top)


class Model(ScriptedModel):
    async def _respond(self, request):
        answer = (await super()._respond(request)).json()
        for choice in answer.get("choices", ()):
            if choice["message"]["content"] == FILTERED:
                choice["finish_reason"] = "content_filter"
        return httpx2.Response(200, json=answer)


def following(*steps):
    """A script that takes its next step after each result. It repeats the last."""
    return lambda request: steps[min(len(request.results), len(steps) - 1)]


class Desk:
    """`script` plays dev's model, or its Python handler. `heard` is what callers have got."""

    def __init__(self, script, company, folder, prepare):
        self.script = script
        self.model = Model(self._answer)
        self.heard = []
        self.notices = []
        self.clock = SystemClock() if folder else LoopClock(asyncio.get_running_loop())
        self.vendors = Vendors(self.clock.now)
        self.calls = []
        self._broker = MemoryBroker(now=self.clock.now)
        env = TOKENS | {"HOOK": "http://hook.test/", "SECRET": SECRET}
        self._company = parse_company(company, env=env)
        self._places = {"data": folder / "data", "folder": folder, "admin": True} if folder else {}
        self._prepare = prepare

    async def start(self):
        async def code(turn):
            return self.script(turn)

        async def doubles(host):
            host.use(Poster).transport = self.vendors.transport
            return Parts(hooks=TurnHooks(prepare=self._prepare))

        how = {"clock": self.clock, "web": False, "admin": False, **self._places}
        self.node = Node(self._company, turn=code, broker=self._broker.client("n1"), **how)
        self.node.features.append(doubles)
        await self.node.start()
        self.ask = Operated(self.node).ask

    def _answer(self, request):
        if request.seat == "dev":
            return self.script(request)
        if ASK in request.text and not request.results:
            return Step("a2a_ask", {"handle": "dev", "brief": "Look."})
        self.heard.append(request.messages[-1]["content"])
        return "Noted."

    def notified(self, request):
        self.notices.append(json.loads(request.content))
        return httpx2.Response(200)

    async def rows(self, **args):
        """Without the item that a script has filed for Ada."""
        (report,) = await self.ask("report", **args)
        return [row for row in report["needs_you"] if row["kind"] != "assigned"]

    async def is_working(self):
        return any(
            box.waiting + box.in_flight for box in await self.node.broker.list(topics.INBOXES)
        )

    @property
    def posts(self):
        return [post.shown for post in self.vendors.posts]

    async def hear(self, webhook):
        vendor, headers, payload = webhook
        headers = {"content-type": "application/json", **headers}
        assert await self.node.edge.hear(
            vendor, headers, json.dumps(payload).encode(), Trace.root()
        )

    # -- the ways in --------------------------------------------------------------------

    async def schedule(self):
        await self.ask("schedule.run", name="poll", scope="dev")

    async def slack(self):
        await self.hear(scene.slack())

    async def webhook(self):
        body = b'{"build": 7, "status": "failed"}'
        signature = hmac.new(SECRET.encode(), body, "sha256").hexdigest()
        headers = {"content-type": "application/json", "x-signature": signature}
        transport = httpx2.ASGITransport(app=make_app(self.node.edge))
        async with httpx2.AsyncClient(transport=transport, base_url="http://node") as client:
            sent = await client.post("/webhooks/generic/ci", content=body, headers=headers)
        assert sent.status_code == 202

    async def send(self, **more):
        await self.node.send("dev", "Look.", sender="ada", **more)

    async def request(self):
        async def call():
            how = {"sender": "shop", "check": True, "timeout_s": 9000}
            try:
                self.heard.append(await self.node.request("dev", "Look.", **how))
            except TaskFailed as error:
                self.heard.append(f"{error.outcome}: {error}")

        self.calls.append(asyncio.create_task(call()))

    async def colleague(self):
        await self.node.send("ops", ASK)

    async def item(self, assignee="dev"):
        await self.ask("state.write", verb="work.new", args={"title": "Look", "assignee": assignee})


def play(test, script, *, dev=None, top=None, folder=None, prepare=()):
    """With a `folder`, dev has a repository whose check fails on BUG, and the time is real."""
    dev = dict(dev or {})
    if folder:
        make_repository(folder / "app", "! grep BUG *.txt")
        own = {"repo": str(folder / "app"), "sandbox": "off", "tools": "all"}
        dev["workspace"] = own | dev.get("workspace", {})

    async def main():
        desk = Desk(script, company_with(dev, top or {}), folder, prepare)
        transport = httpx2.MockTransport(desk.notified)
        client = patch.object(
            hook, "open_client", lambda *_: httpx2.AsyncClient(transport=transport)
        )
        with client, standing_in(desk.model):
            await desk.start()
            try:
                await test(desk)
            finally:
                for call in desk.calls:
                    call.cancel()
                await desk.node.stop()
        assert not desk.model.errors

    asyncio.run(main()) if folder else run_virtual(main)
