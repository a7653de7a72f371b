"""Each company with a model that a new user meets runs two turns of one conversation.

The models are as written, and the strict doubles answer for the vendors. A small server stands in
for the tool servers. Seats that run a vendor's program are tested in tests/real.
"""

import asyncio
import json
import re
import sys
from pathlib import Path

import pytest
import yaml

from crewlet.company import parse_company
from crewlet.company.model_names import CURRENT
from crewlet.company.starter import Starter
from tests.agents.models.rig import running
from tests.doubles import Answer, Vendor

pytestmark = pytest.mark.real

ROOT = Path(__file__).parents[3]
SERVER = [sys.executable, "-S", str(ROOT / "tests/agents/tools/tiny_server.py")]


def companies():
    texts = {str(one.relative_to(ROOT)): one.read_text() for one in ROOT.glob("examples/**/*.yaml")}
    for page in [*ROOT.glob("docs/guide/*.md"), *ROOT.glob("docs/reference/*.md")]:
        blocks = re.findall(r"```yaml\n(.*?)```", page.read_text(), re.DOTALL)
        texts |= {f"{page.name}-{n}": block for n, block in enumerate(blocks)}
    starter = Starter(name="A", roles=("Dev",), handler="openai", model=CURRENT["openai"])
    texts["init"] = starter.files()["company.yaml"]
    for name, text in sorted(texts.items()):
        if re.search(r"^models:|^ +openai:", text, re.MULTILINE) and "handler:" in text:
            yield pytest.param(text, id=name, marks=[pytest.mark.long] * ("anthropic:" in text))


def local(text, folder):
    """Return the company without what needs another machine."""
    file = {"name": "Acme", "roles": [{"name": "Dev"}]} | yaml.safe_load(text)
    file["roles"] = [one for one in file["roles"] if "program" not in one.get("handler", {})]
    for name in file.get("tools", ()):
        file["tools"][name] = {"command": [*SERVER, str(folder / "comments")], "read": ["comments"]}
    for role in file["roles"]:
        role.pop("tools", None)
    for level in (file, *file["roles"]):
        level.pop("workspace", None)
    variables = {name: f"value-of-{name}" for name in re.findall(r"\$\{(\w+)\}", text)}
    return parse_company(json.dumps(file), env=variables)


def step(asked):
    """Call a tool in each turn, and then reply."""
    if asked.messages[-1]["role"] == "tool":
        return Answer("All is said.", [("reply", {"text": "done"})], thoughts=2)
    return Answer("Let me look.", [("comments", {})], thoughts=3)


@pytest.mark.parametrize("text", list(companies()))
def test_an_example_answers_twice_in_one_conversation(text, tmp_path, monkeypatch):
    vendor, company = Vendor(step), local(text, tmp_path)
    monkeypatch.setattr("crewlet.agents.models.connections._new_pool", lambda *_: vendor.transport)

    async def main():
        async with running(company) as rig:
            for seat in company.agents():
                for mail in ("first mail", "second mail"):
                    ended = await rig.turn(handle=seat.handle, text=mail, conversation="c")
                    assert (ended["outcome"], ended["answer"]) == ("ack", "done"), ended
                assert "first mail" in json.dumps(vendor.seen[-1].body)

    asyncio.run(main())
