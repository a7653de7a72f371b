"""A hidden value is named by `check`, told to the model, and not written back to its server."""

import asyncio
import json

import pytest
from mcp import types

from crewlet.agents.calls.masks import MASK_NOTICE
from crewlet.agents.tools.results import result_of
from crewlet.common import redaction
from crewlet.turns.contract.tool import Tool
from tests.agents.handlers.model_server import Models, calls, text
from tests.agents.sessions import call, calling, on_seat
from tests.agents.tools.servers import company_text, running, tiny, until
from tests.cli.test_check import crewlet  # noqa: F401 - a fixture

URL = "https://jira.acme.example"
LINK = f"See {URL}/browse/OPS-6"
MASKED = "See ***/browse/OPS-6"
RECORD = json.dumps({"self": URL, "description": f"***Urgent***\n***\n{LINK}"})
TOOLS = (
    Tool(name="read", description="", parameters={}, server="jira"),
    Tool(name="save", description="", parameters={}, server="jira", writes=True),
    Tool(name="comment", description="", parameters={}, writes=True),
)


@pytest.fixture(autouse=True)
def hidden(monkeypatch):
    monkeypatch.setattr(redaction, "_registered", {URL})


async def after_reading(seat, record, *, model=True):
    seat.board.TOOLS = TOOLS
    content = [types.TextContent(type="text", text=record)]
    seat.board.then.append(result_of(types.CallToolResult(content=content)))
    session = await seat.open("a")
    if model:
        await session.serve_model()
    await session.log.append(calling(call("read", "c1")))
    return session, await session.call(call("read", "c1"))


@pytest.mark.certifies(2312)
@pytest.mark.parametrize("record", [RECORD, f"Owner: {URL}\n***Urgent***\nDescription: {LINK}"])
def test_only_a_write_that_repeats_a_masked_line_is_refused(record):
    @on_seat
    async def story(seat):
        session, read = await after_reading(seat, record)
        assert read.notice == MASK_NOTICE and URL not in read.text
        for value in (f"{MASKED}\nDone", "***", {"blocks": [{"text": f"Now:\n{MASKED}"}]}):
            refused = await session.call(call("save", "c2", value=value))
            assert refused.failed and "hidden secret" in refused.text
        assert not seat.board.effects
        for value in ("***Urgent***\nDone", "a\n***\nb", "See OPS-6"):
            assert not (await session.call(call("save", "c3", value=value))).failed
        assert not (await session.call(call("comment", "c4", text=MASKED))).failed
        assert not (await session.call_tool("save", {"value": MASKED})).failed

    story()


@pytest.mark.certifies(2312)
@on_seat
async def test_a_later_attempt_of_the_turn_still_refuses_the_line(seat):
    await after_reading(seat, RECORD)
    session = await seat.open("a")
    await session.serve_model()
    assert (await session.call(call("save", "c2", value=f"{MASKED}. Done."))).failed


@on_seat
async def test_a_handler_without_a_model_gets_no_notice_and_no_refusal(seat):
    session, read = await after_reading(seat, RECORD, model=False)
    assert not read.notice and json.loads(read.text)["self"] == "***"
    assert not (await session.call(call("save", "c2", value=MASKED))).failed


@pytest.mark.real
@pytest.mark.certifies(2312)
def test_a_model_does_not_write_a_mask_to_a_real_server(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    (tmp_path / "comments").write_text(f"{LINK}\n")
    writes = (calls(("t__comment", {"text": one})) for one in (f"{MASKED} and more", "More"))
    models = Models(calls(("t__comments", {})), *writes, text("done"))

    async def main():
        async with models.serving():
            handler = {"openai": {"model": "m", "base_url": models.url}}
            async with running(company_text({"t": tiny(tmp_path)}, handler=handler)) as operated:
                answers = []
                operated.node.on_answer(lambda seat, answer: answers.append(answer))
                await operated.node.send("dev", "add to it")
                await until(lambda: answers)

    asyncio.run(main())
    assert (tmp_path / "comments").read_text() == f"{LINK}\nMore\n"


def checked(crewlet, tmp_path, env_file, **server):  # noqa: F811
    (tmp_path / ".env").touch(0o600)
    (tmp_path / ".env").write_text(env_file)
    tools = {"jira": {"command": ["sh"], "read": ["get_*"], "write": ["add_*"], **server}}
    (tmp_path / "company.yaml").write_text(company_text(tools, handler={"command": ["sh"]}))
    code, out, err = crewlet("check", "--strict")
    assert code == 0, out
    return out + err


@pytest.mark.certifies(2313)
@pytest.mark.parametrize(
    ("name", "value", "advice"),
    [
        ("JIRA_URL", URL, ""),
        ("JIRA_USERNAME", "ada@acme.example", ""),
        ("AWS_REGION", "eu-west-1", ""),
        ("DB_HOST", "localhost:5432", ""),
        ("VAULT_DIR", "/srv/notes/team", ""),
        ("DB_PASSWORD", "sunshine", "plain word; choose a random value\n"),
        ("JIRA_TOKEN", "ATATT3xFfGF0a1b2c3d4e5f6", ""),
        ("JIRA_PAT", "ATATT3xFfGF0a1b2c3d4e5f6", ""),
        ("DATABASE_URI", "postgres://app:pw@db.example/shop", ""),
        ("HOOK_URL", "https://hooks.example/services/T0/B0/a1b2c3d4e5f6g7h8i9j0k1l2", ""),
        ("FEED_URL", "https://feed.example/a?key=1", ""),
    ],
)
def test_check_names_only_a_secret_that_is_a_plain_word(
    crewlet,  # noqa: F811
    tmp_path,
    name,
    value,
    advice,
):
    said = checked(crewlet, tmp_path, f"{name}='{value}'\n", env={name: f"${{{name}}}"})
    assert value not in said
    assert advice in said and (name in said) == bool(advice)


@pytest.mark.certifies(2313)
def test_check_names_an_unused_word_in_the_env_file(crewlet, tmp_path):  # noqa: F811
    said = checked(crewlet, tmp_path, "DB_PASSWORD=clickhouse\nDB_NAME=warehouse\n")
    assert "DB_PASSWORD" in said and "remove the variable" in said
    assert "clickhouse" not in said and "DB_NAME" not in said


@pytest.mark.certifies(2311)
def test_check_says_that_max_calls_cannot_raise_the_limit(crewlet, tmp_path):  # noqa: F811
    limits = {"add_label": 21, "add_comment": 20, "get_issue": 100}
    (note,) = (
        line
        for line in checked(crewlet, tmp_path, "", max_calls=limits).split("\n")
        if "cannot raise" in line
    )
    assert "add_label cannot raise a turn's limit of 20" in note
