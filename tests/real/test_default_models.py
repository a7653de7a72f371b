"""Each real program as a user first runs it: its default model, a closed sandbox and a budget."""

# ruff: noqa: F811 - fixtures of other modules
import json
from dataclasses import replace

import httpx2
import pytest
from structlog.testing import capture_logs

from crewlet.agents.models.parts import RequestSizes
from crewlet.agents.models.prices import price_list_by_name
from tests.agents.programs.company import Company, running
from tests.agents.workspaces.conftest import origin  # noqa: F401
from tests.real.test_programs import answer, in_loop, model  # noqa: F401
from tests.real.vendor_server import call, handler_for, shell

pytestmark = pytest.mark.real


@pytest.fixture
def start(model, origin, tmp_path):
    def started(name, budget="5 USD", **more):
        keys = handler_for(name, model.url) | {"model": None} | more
        handler = {key: value for key, value in keys.items() if value}
        workspace = {"repo": str(origin), "network": [], "read": []}
        return running(Company(tmp_path, handler, workspace=workspace, budget={"day": budget}))

    return started


@pytest.mark.parametrize(
    ("name", "alias"),
    [("claude", ""), ("codex", ""), ("gemini", ""), ("claude", "opusplan"), ("gemini", "auto")],
)
@in_loop
async def test_a_plain_task_has_a_price_and_raises_no_warning(start, model, name, alias):
    model.script = ["done"] * 2
    with capture_logs() as logs:
        async with start(name, model=alias) as acme:
            for count in (1, 2):  # the second run finds what the first has left in its home
                await acme.node.send("dev", "say done")
                assert await answer(acme, count) == "done"
            assert not await acme.recorded("sandbox_access_refused")
            phases = await acme.recorded("agent_phase_completed")
    assert not [one for one in logs if one["log_level"] not in ("debug", "info")]
    for made in (one for phase in phases for one in phase.value("rounds", list, [])):
        assert made["cost_usd"] and not (await price_list_by_name(made["model"])).is_guess
    assert [RequestSizes(json.loads(body)).has_tools for body in model.requests] == [True, True]


@in_loop
async def test_a_message_that_codex_sends_its_user_is_in_the_answer(start, model):
    said = call("send_message_to_user_async", message="The key has expired.")
    model.script = [replace(said, text="Looking."), "done"]
    async with start("codex") as acme:
        await acme.node.send("dev", "work")
        assert await answer(acme, 1) == "The key has expired.\n\ndone"


@in_loop
async def test_no_command_can_read_the_token_of_a_subscription(start, model, monkeypatch):
    token = "sk-ant-oat01-only-for-this-test"
    monkeypatch.delenv("ANTHROPIC_API_KEY", raising=False)
    monkeypatch.setenv("CLAUDE_CODE_OAUTH_TOKEN", token)
    look = "cat /proc/*/environ 2>&- | tr '\\0' '\\n' | grep OAUTH"
    model.script = [shell("claude", look), "done"]
    async with start("claude", key=None) as acme:
        await acme.node.send("dev", "work")
        assert await answer(acme, 1) == "done"
    assert "added-by-the-gateway" in model.requests[-1] and token not in model.requests[-1]
    headers = model.seen[-1].headers
    assert headers["authorization"] == f"Bearer {token}" and "oauth" in headers["anthropic-beta"]


@in_loop
async def test_claude_code_pays_little_for_a_cut_stream_and_uses_most_of_its_budget(start, model):
    begun = {"type": "message_start", "message": {"usage": {"input_tokens": 1000}}}
    text = f"event: message_start\ndata: {json.dumps(begun)}\n\n"
    cut = httpx2.Response(200, headers={"content-type": "text/event-stream"}, content=text)
    steps = (call("board__comments", text=str(n)) for n in range(60))
    model.script = [cut, *(replace(step, usage=(12_000, 4000)) for step in steps)]
    async with start("claude") as acme:
        await acme.node.send("dev", "never stop")
        assert await answer(acme, 1) == "over_budget"
        (budget,) = await acme.ask("budget.ls")
        (phase,) = await acme.recorded("agent_phase_completed")
    first, *rest = phase.value("rounds", list, [])
    assert (first["cost_usd"], first["estimated"]) == (0.004, True)
    assert budget["spent"] == pytest.approx(0.004 + 0.128 * len(rest))
    assert 4.8 < budget["spent"] <= 5


@pytest.mark.certifies(2005)
@in_loop
async def test_codex_asks_a_person_with_the_seats_tool(start, model):
    model.script = [call("ask_person", question="Which version?"), "I wait"]
    async with start("codex") as acme:
        await acme.node.send("dev", "work")
        assert await answer(acme, 1) == "suspend"
        assert [run["text"] for run in await acme.questions()] == ["Which version?"]
    first = model.seen[0]
    assert any(tool.endswith("ask_person") for tool in first.tools)
    assert not any("request_user_input" in tool for tool in first.tools)
    assert "To ask a person, call `ask_person`" in model.requests[0]
