"""What a server lists is offered whole, or `tools ls` names the gap."""

from pathlib import Path

import pytest
from mcp import types

from crewlet.agents.tools import offer
from crewlet.agents.tools.folders import Folders
from crewlet.agents.tools.listed import listed_tool
from crewlet.company import parse_company


def server(keys=""):
    text = (
        f"name: T\ntools: {{s: {{command: [serve], read: ['*'], {keys}}}}}\nroles: [{{name: dev}}]"
    )
    return parse_company(text).seat("dev").tools[0]


def listed(instructions="", **fields):
    tool = types.Tool.model_validate(
        {"name": "t", "inputSchema": {"type": "object", "properties": {}}, **fields}
    )
    return [listed_tool(tool, instructions)]


@pytest.mark.parametrize(
    ("meta", "is_offered"),
    [
        ({"ui": {"visibility": ["app"]}}, False),
        ({"ui": {"visibility": []}}, False),
        ({"openai/visibility": "private"}, False),
        ({"ui": {"visibility": ["model", "app"]}}, True),
        ({"ui": "odd"}, True),
    ],
)
def test_a_tool_for_widgets_is_not_offered(meta, is_offered):
    assert bool(offer.offered_by(server(), listed(_meta=meta))) == is_offered
    assert ("widgets" in " ".join(offer.doubts(server(), listed(_meta=meta)))) != is_offered


def test_a_cut_description_and_cut_instructions_are_named():
    first, second = offer.remarks(server(), listed("x" * 50_000, description="x" * 50_000))
    assert "instructions were cut" in first and "of t was cut from 50,000" in second
    assert not list(offer.remarks(server(), listed("x", description="x")))


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ("", "in /data/tools/dev/s; `cwd: company` runs it in /acme"),
        ("shared: true", "in /data/tools/.shared/s;"),
        ("cwd: company", "in /acme; `cwd: own`"),
    ],
)
def test_a_servers_folder_is_named_with_the_key_that_changes_it(keys, said):
    assert said in Folders(Path("/acme"), Path("/data")).describe(server(keys), "dev")
