"""A node in virtual time whose seats run the model loop against two scripted models."""

import asyncio
import json

import httpx2
import pytest

from actors.system import run_virtual
from crewlet.agents.models.connections import Connections
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.company import parse_company
from crewlet.turns.contract.tool import Tool, ToolResult
from tests.doubles import Answer, Vendor
from tests.features.outbound.scene import Scene, github
from tests.node.operated import Operated

COMPANY = """
name: Company T
project: ENG
space: docs
models:
  main: {openai: main, base_url: "http://127.0.0.1/v1", price: {input: 1, output: 1}}
  small: {openai: small, base_url: "http://127.0.0.1/v1", price: {input: 1, output: 1}}
handler: {agent: {models: [main], rounds: 8}}
answers: record
roles:
  - name: Ada
    kind: human
    contact: {github_login: ada, gitlab_username: ada, slack_user_id: UADA,
              atlassian_account_id: acc-ada}
  - name: Dev
    contact: {github_login: octo-dev, gitlab_username: octo-dev, slack_user_id: UDEV,
              atlassian_account_id: acc-dev}
  - {name: Triage, contact: {github_login: octo-triage}}
"""
REVIEWED = COMPANY + "learning: {review: true}\n"
REFLECTING = COMPANY + "auxiliary_model: small\nlearning: {review: true, reflect: true}\n"

TOOLS = (
    Tool(name="fetch", description="Read.", parameters={"type": "object"}),
    Tool(name="label", description="Write.", parameters={"type": "object"}, writes=True),
    Tool(
        name="merge", description="Write.", parameters={"type": "object"}, writes=True, approve=True
    ),
)


def calls(*pairs):
    return Answer("", calls=list(pairs))


def remember(key, text, **more):
    return calls(("remember", {"key": key, "text": text, **more}))


def text_of(asked) -> str:
    return "\n".join([asked.system, *(one["text"] for one in asked.messages)])


class School(Scene):
    """`main` and `small` are the models. A tool returns its argument `result`, and may `fail`."""

    def __init__(self, company: str) -> None:
        super().__init__(parse_company(company))
        self.main, self.small = Vendor("Done."), Vendor('{"lesson": null}')
        self._issues = 100

    _handle = None  # so that the company's handler runs

    async def respond(self, request):
        is_small = request.method == "POST" and json.loads(request.content)["model"] == "small"
        return (self.small if is_small else self.main).respond(request)

    async def say(self, text, *steps, by="ada", issue=0, opener="", title="Bug", **comment):
        """Comment on GitHub, by default on a new issue. The model takes `steps` and then ends."""
        self._issues += 1
        vendor, headers, payload = github(by=by, body=text, **comment)
        payload["issue"] = {"number": issue or self._issues, "title": title}
        payload["issue"]["user"] = {"login": opener or by}
        self.main.script = [*steps, "Done."]
        await self.hear((vendor, headers, payload), 10)

    async def send(self, text, *steps, to="dev", conversation=""):
        self.main.script = [*steps, "Done."]
        await self.ask("send", handle=to, text=text, conversation=conversation)
        await asyncio.sleep(10)

    async def prompt(self, seat="dev", by="stranger") -> str:
        """The first request of a new conversation."""
        before = len(self.main.seen)
        await self.say(f"@octo-{seat} hello", by=by)
        return text_of(self.main.seen[before])

    async def lessons(self, **args):
        return [(row["state"], row["text"]) for row in await self.ask("lesson.ls", **args)]

    async def write(self, verb, **args):
        return await Operated(self.node).ask("state.write", verb=verb, args=args)

    async def read(self, verb, **args):
        return await Operated(self.node).ask("state.read", verb=verb, args=args)

    async def refused(self, verb, **args):
        return await Operated(self.node).refused(verb, **args)

    async def bodies(self, event_type):
        found = await self.recorded(event_type)
        return [{key: one.value(key, object, None) for key in one.body} for one in found]

    @property
    def result(self) -> str:
        """The latest result of a tool that the model has read."""
        return [one["text"] for one in self.main.seen[-1].messages if one["role"] == "tool"][-1]


def attend(test, company=REVIEWED, before=None):
    async def tools(_, turn):
        return TOOLS

    async def call(_, turn, name, arguments):
        await asyncio.sleep(arguments.get("takes_s", 0))
        return ToolResult(arguments.get("result", "ok"), failed=bool(arguments.get("fail")))

    async def main():
        school = School(company)
        transport = httpx2.MockTransport(school.respond)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Connections, "_pool", lambda *_: transport)
            patch.setattr(Toolbox, "tools", tools)
            patch.setattr(Toolbox, "call", call)
            if before is not None:
                await before(school)
            await school.start()
            try:
                await test(school)
            finally:
                await school.node.stop()

    run_virtual(main)
