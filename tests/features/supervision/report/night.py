"""A company of scripted agents in virtual time, whose notices are collected."""

import asyncio
import json
from unittest.mock import patch

import httpx2

from actors.system import run_virtual
from crewlet.agents.models.scripted import ScriptedModel, standing_in
from crewlet.company import parse_company
from crewlet.features.outbound import hook
from tests.features.work.wakes.scene import Scene
from tests.web.scene import SECRET

COMPANY = """
name: Acme
project: ENG
models:
  m: {openai: m, base_url: "http://m.test/v1", context_tokens: 99000, price: {input: 1, output: 9}}
roles:
  - {name: Ada, kind: human}
  - {name: Dev, handler: {agent: {models: [m]}}}
  - {name: Ops, handler: {agent: {models: [m]}}}
  - {name: Code}
  - {name: Docs}
stalled_after_s: 100
"""
NOTIFY = 'notify: {url: "${HOOK}"}\n'


async def _silent(scene, turn):
    return None


class Night(Scene):
    """`status` is what the hook answers, and `notices` has those that it took."""

    def __init__(self, company, model):
        super().__init__(COMPANY, _silent)
        self.company = parse_company(company, env={"SECRET": SECRET, "HOOK": "http://hook.test/"})
        self.model = model
        self.notices = []
        self.status = 200

    def receive(self, request):
        if self.status == 200:
            self.notices.append(json.loads(request.content))
        return httpx2.Response(self.status)

    def texts(self, kind):
        return [one["text"] for one in self.notices if one["kind"] == kind]

    async def report(self, **args):
        return await self.first.one("report", **args)

    async def needs(self, **args):
        return [(row["kind"], row["id"]) for row in (await self.report(**args))["needs_you"]]

    async def waits(self):
        report = await self.report()
        return {
            row["key"]: row["code"] for row in report["stuck"] + report["working"] if row["key"]
        }

    async def reminders(self, key="ENG-1"):
        """Return whom each comment of the node asks; '' for a reminder."""
        return [one.ask for one in (await self.item(key)).comments if one.by == "crewlet"]


def idle(request):
    return "I will look at it."


def play(test, *steps, company=COMPANY, more="", nodes=("n1",)):
    async def main():
        night = Night(company + more, ScriptedModel(*steps or [idle]))
        transport = httpx2.MockTransport(night.receive)
        client = patch.object(
            hook, "open_client", lambda *_: httpx2.AsyncClient(transport=transport)
        )
        with client, standing_in(night.model):
            async with night.stack:
                for id in nodes:
                    await night.start(id)
                await asyncio.sleep(1)
                await test(night)
        assert not night.model.errors

    run_virtual(main)
