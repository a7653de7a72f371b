"""A node and GitHub's double in virtual time, without git. Its seat only answers."""

import asyncio
import hashlib
from collections import Counter

import httpx2

from actors.system import LoopClock, run_virtual
from crewlet.agents.models.scripted import standing_in
from crewlet.company import parse_company
from crewlet.features.outbound.poster import Poster
from crewlet.features.work.tracker import queries
from crewlet.features.work.tracker.reads import questions
from crewlet.framework.feature import Parts
from crewlet.turns.contract.tool import Tool
from tests.features.landing.forge.github import TOKENS, GitHub
from tests.features.landing.forge.rig import Rig
from tests.features.supervision.board import team

COMPANY = """
name: Acme
project: ENG
models: {main: {openai: m, base_url: "http://scripted.invalid/v1"}}
handler: {agent: {models: [main]}}
routes: [{event: github/issues.labeled, to: dev, where: {label: crewlet}}]
roles:
  - {name: Ada, kind: human, contact: {github_login: ada}}
  - name: Dev
    contact: {github_login: fixer}
    work_tools: insiders
    workspace:
      repo: https://git.invalid/acme/app
      token: ${T}
      forge: github
      check: "true"
      tools: none
"""


class Branches:
    """Each branch has one commit, and none has a conflict."""

    def tip(self, branch):
        return hashlib.sha256(branch.encode()).hexdigest()[:40]

    def contains(self, *commits):
        return False

    conflicts = contains


class VirtualRig(Rig):
    url, prefix, approval, line, tokens = (
        "https://git.invalid",
        "/api/v3",
        "APPROVE",
        "line",
        TOKENS,
    )

    def __init__(self):
        self.fault, self.writes, self.reads = None, [], Counter()
        self.server = GitHub(Branches(), self.url, LoopClock(asyncio.get_running_loop()).now)
        self.send = self.server.answer
        self.transport = httpx2.MockTransport(self._answer)

    def protect(self, **rules):
        self.server.protection = rules


class Scene(team.Team):
    def __init__(self, account, answer, more):
        super().__init__(team.COMPANY, lambda *_: answer)
        self.company = parse_company(COMPANY + more, env={"T": TOKENS[account]})
        self.forge = VirtualRig()

    async def _feature(self, host):
        self.host = host
        host.use(Poster).transport = self.forge.transport
        return Parts(tools=(self,))

    async def tools(self, turn):
        return [Tool(name="deploy", description="Deploy.", parameters=team.ANY, insiders=True)]

    async def labelled(self, author="ada", by="ada", body="Please"):
        number = self.forge.open_issue(author, "Add it", body)
        self.forge.label(by, number, "crewlet")
        await self.polled()
        return number

    async def polled(self):
        await asyncio.sleep(70)

    async def items(self):
        wanted = queries.Filter(state="all")
        return (await self.host.state_logs.read(questions.LIST, wanted, surface="seat")).value.items


def played(story, account="fixer", answer="Done.", more=""):
    async def main():
        scene = Scene(account, answer, more)
        with standing_in(scene.model):
            async with scene.stack:
                await scene.start("n1", settle=False)
                await asyncio.sleep(20)
                await story(scene, scene.forge)

    run_virtual(main)
