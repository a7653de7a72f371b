"""Detached runs of the real Claude Code and Codex, and of Gemini CLI with and without ACP."""

# ruff: noqa: F401, F811 - scenarios and fixtures of other modules
import json
from functools import partial

import pytest

from crewlet.company import parse_company
from tests.agents.programs.company import ENV, Company, until
from tests.agents.programs.detached import (
    COMMENTS,
    FAULTS,
    WAIT,
    Program,
    go_on,
    in_loop,
    model,
    process_company,
    start,
    survives,
    test_a_run_finds_no_secret_no_other_files_and_no_other_listener,
    test_a_run_on_a_node_that_is_cut_off_does_nothing_and_the_new_owner_finishes,
    test_a_run_shows_its_steps_while_it_works_and_reads_a_note,
    test_a_run_that_breaks_fails_once_and_leaves_nothing,
    waiting,
    workspace,
)
from tests.agents.programs.several_runs import test_two_runs_survive_a_kill_on_a_node_with_one_slot
from tests.agents.workspaces.conftest import origin, site
from tests.doubles import Answer
from tests.end_to_end import harness
from tests.real.vendor_server import handler_for, shell


def over_acp(url):
    keys = handler_for("gemini", url) | {"model": "gemini-3.8-flash"}  # it swaps a preview model
    command = [keys.pop("executable"), "--acp", "--skip-trust", "--model", keys["model"]]
    return keys | {"program": {"acp": command, "api": "gemini"}}


@pytest.fixture(params=["claude", "codex", "gemini", "acp"])
def program(request):
    if (name := request.param) == "acp":
        return Program(name, over_acp, lambda line: shell("gemini", line))
    patience = {"yield_time_ms": 30_000} if name == "codex" else {}
    return Program(name, lambda url: handler_for(name, url), lambda c: shell(name, c, **patience))


CASES = [
    *((name, *fault) for name in ("claude", "codex") for fault in FAULTS),
    *((name, *fault) for name in ("gemini", "acp") for fault in FAULTS[1::5]),
]


@pytest.mark.parametrize(("program", "fault", "moment"), CASES, indirect=["program"])
def test_a_run_survives_its_node(program, model, workspace, origin, tmp_path, fault, moment):
    survives(program, model, workspace, origin, tmp_path, fault, moment)


@pytest.mark.certifies(2660)
def test_a_run_that_gave_up_on_its_tools_starts_again(model, origin, tmp_path):
    """The first start waits until the node is dead, and then only 1 s for the tools."""
    handler = handler_for("claude", model.url)
    first = f"mkdir {tmp_path}/once 2>&- && {{ ({WAIT}) >/dev/null; export MCP_TIMEOUT=1000; }}"
    (late := tmp_path / "late").write_text(f'#!/bin/sh\n{first}\nexec {handler["executable"]} "$@"')
    late.chmod(0o700)
    model.steps = [COMMENTS, "done"]
    workspace = {"repo": str(origin), "sandbox": "off"}
    with process_company(tmp_path, handler | {"executable": str(late)}, workspace, 0) as company:
        company.nodes[0].send("dev", "fix it")
        harness.until(lambda: waiting(company.data), 100)
        company.nodes[0].process.kill()
        company.nodes[0].process.wait()
        go_on(company.data)
        (stdout,) = company.data.glob("runs/**/stdout")
        harness.until(lambda: '"init"' in stdout.read_text(), 100)
        company.nodes.append(company.start())
        harness.until(lambda: len(model.requests) == 2, 100)
    assert all("mcp__crewlet__board__comment" in one for one in model.requests)
    assert (tmp_path / "board").read_text() == "Fixed in 1.2\n"


@in_loop
async def test_three_nodes_with_programs_and_sub_agents_stay_within_one_budget(model, tmp_path):
    def never_ends(asked):
        if "Agent" in asked.tools and not any(one["role"] == "tool" for one in asked.messages):
            task = {"description": "Dig", "prompt": "You are a sub-agent. Dig."}
            if task["prompt"] not in json.dumps(asked.messages):
                return Answer(calls=[("Agent", task), ("Agent", task | {"description": "More"})])
        return Answer(calls=[("ask_person", {"question": " " * len(model.seen)})])

    model.steps, model.usage, limit = [never_ends], (20_000, 20), 600_000
    names, roles = ("claude", "codex", "gemini"), []
    for name in names:
        more = {"args": ["--tools", "Agent"]} if name == "claude" else {}
        handler = handler_for(name, model.url) | more | {"reserve_tokens": 1, "max_cost_usd": 100}
        roles.append({"name": name, "handler": handler, "placement": {"node": name}})
    text = {"name": "A", "roles": roles, "budget": {"month": f"{limit} tokens"}}
    fleet = Company(tmp_path, {"command": "true"})
    fleet.company = parse_company(json.dumps(text), env=ENV)
    a, b, c = nodes = [fleet._make_node(name) for name in names]
    async with a, b, c:
        for name in names:
            await a.send(name, "work")
        for node, name in zip(nodes, names, strict=True):
            await until(partial(node.holds_of, name), 300)
    assert limit / 2 < len(model.seen) * sum(model.usage) <= limit
    assert any("You are a sub-agent" in asked.messages[0]["text"] for asked in model.seen)
