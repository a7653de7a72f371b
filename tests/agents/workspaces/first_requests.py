"""Records what the company of `crewlet init` asks a strict double in its first turns."""

import asyncio

from crewlet import Node
from crewlet.broker.memory import MemoryBroker
from crewlet.cli.evaluation import repository
from crewlet.cli.evaluation.tasks import FILES
from crewlet.company import parse_company
from crewlet.company.model_names import CURRENT
from crewlet.company.templates import TEMPLATES, Team
from crewlet.testing import ScriptedModel
from crewlet.testing.local_company import LocalCompany
from tests.doubles import Answer, Vendor

MODELS = {
    "chat": "openai: local, base_url: 'URL/v1'",
    "responses": f"openai: {CURRENT['openai']}, api: responses, base_url: 'URL/v1'",
    "anthropic": f"anthropic: {CURRENT['anthropic']}, base_url: 'URL'",
    "gemini": f"gemini: {CURRENT['gemini']}, base_url: 'URL'",
}


def _company(model):
    template = TEMPLATES["software"]
    team = Team(
        name="acme",
        template=template,
        mission=template.mission,
        person="Ada",
        workers=(template.worker,),
        handler="agent",
        provider="openai",
        repo="./app",
    )
    entry = f"  main: {{{model}, key: '${{KEY}}', price: {{input: 0, output: 0}}}}"
    lines = (entry if line.startswith("  main:") else line for line in team.text().split("\n"))
    return parse_company("\n".join(lines), env={"KEY": "key-of-the-double"})


def record(folder, protocol):
    """Return the requests by name, in their order."""
    repository.create(folder / "app", FILES)
    reads = Answer(calls=[("workspace_read", {"path": "calc.py"})])
    vendor = Vendor("Noted.", reads, "Noted.", thoughts=0)

    async def main():
        company = _company(MODELS[protocol].replace("URL", vendor.url))
        places = {"folder": folder, "data": folder / "data"}
        answers = asyncio.Queue()
        async with Node(company, broker=MemoryBroker().client("n1"), web=False, **places) as node:
            node.on_answer(lambda _, answer: answers.put_nowait(answer))
            work = LocalCompany(node, ScriptedModel()).work
            await node.send("lead", "What is open?")
            await answers.get()
            await work.create(title="add(2, 2) returns 0", assignee="dev")
            await answers.get()
            await work.comment("ENG-1", "Please add a test.")
            await answers.get()
            await work.create(title="Raise the timeout", assignee="dev")
            await answers.get()
            await node.send("dev", "Add a README")
            await answers.get()

    with vendor.serving():
        asyncio.run(main())
    names = ("lead", "second seat", "second round", "second turn", "second item", "task")
    return dict(zip(names, vendor.seen, strict=True))
