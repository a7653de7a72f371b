"""Tool skills with the real Claude Code and Codex, and the standard's validator on an export."""

# ruff: noqa: F811 - fixtures of other files
import subprocess

import pytest

from tests.agents.programs.company import Company, running
from tests.doubles import Answer
from tests.end_to_end.harness import Company as Folder
from tests.features.knowledge.skills.shelf import skill
from tests.features.knowledge.skills.test_on_processes import FILES, SKILLED, actions, write
from tests.real.parts import program
from tests.real.test_learning import Turns
from tests.real.test_programs import in_loop, model  # noqa: F401
from tests.real.vendor_server import call, handler_for

FLOW = "---\nname: flow\ndescription: A.\nmodel: small\nmetadata: {crewlet-seats: [dev]}\n---\n"


@pytest.mark.parametrize("name", ["claude", "codex"])
@in_loop
async def test_a_program_reads_a_tool_skill_before_its_call_is_made(name, model, tmp_path):
    handler, seat = handler_for(name, model.url), {"workspace": {"sandbox": "off"}}
    async with running(Company(tmp_path, handler, top={"skill_space": "skills"}, **seat)) as acme:
        rules = skill("comments", "Name the version.", tools="board__comment")
        await acme.ask("skill.put", name="comments", text=rules)
        await acme.ask("skill.put", name="ship", text=skill("ship", "Tag first.", "How to ship."))
        turns = Turns(acme, model)
        both = Answer(calls=[("board__comment", {"text": text}) for text in ("one", "two")])
        steps = call("skill_load", **{"name": "ship"}), both, call("board__comment", text="three")
        first = await turns.run(1, "hello", *steps)
        assert "ship: How to ship." in first and "Name the version." not in first
        assert "Tag first." in model.requests[1] and "Name the version." in model.requests[2]
        assert acme.board == ["three"]
        await turns.run(1, "again", call("board__comment", text="same session"))
        await acme.moved("n2")
        await turns.run(1, "again", call("board__comment", text="new session"))
        assert acme.board == ["three", "same session"]
        assert "Name the version." in model.requests[-1]


def test_the_standards_validator_accepts_the_export(tmp_path):
    def is_valid(folder):
        command = [program("skills-ref", "agentskills"), "validate", folder]
        return subprocess.run(command, check=False).returncode == 0

    write(tmp_path / "source", FILES | {"flow/SKILL.md": FLOW})
    assert not is_valid(tmp_path / "source/flow")
    company = Folder(tmp_path, SKILLED.replace("URL", "http://x"))
    with company.running():
        actions(company, "import", tmp_path / "source")
        actions(company, "export", tmp_path / "out")
    assert all(is_valid(tmp_path / "out" / name) for name in ("flow", "merge", "pdf"))
