"""Each text that leaves a turn loses its secrets, and keeps ordinary settings."""

import asyncio
import base64
import json
import random
import uuid

import pytest

from actors.system import run_virtual
from crewlet import Suspend
from crewlet.agents.services import agents_of
from crewlet.common import redaction
from crewlet.company import env_file
from crewlet.logs import traceback_of
from crewlet.testing import company
from crewlet.turns.context import fence_of

KEY = "sk-ant-only-for-this-test"
COMPANY = """
name: A
project: ENG
space: docs
models: {main: {anthropic: m, key: "${MODEL_KEY}"}}
handler: {python: "tests.turns.test_masks:handler"}
roles: [{name: Ada, kind: human}, {name: Dev}, {name: QA}]
"""
SETTINGS = {"SORT_KEY": "created_at", "AWS_S3_KEY": "reports/2027.csv"}
PLAN = {}


async def handler(turn):
    return await PLAN[turn.seat.handle](turn)


@pytest.fixture
def play(tmp_path, monkeypatch):
    def play(story, text=COMPANY, **plan):
        async def main():
            async with company(tmp_path / "company.yaml") as co:
                await story(co)

        (tmp_path / "company.yaml").write_text(text)
        PLAN.update(plan)
        run_virtual(main)

    monkeypatch.setenv("MODEL_KEY", KEY)
    redaction.register([KEY])  # the test's company runs without its models' keys
    yield play
    env_file.export({}, bool)


@pytest.mark.certifies(2654)
@pytest.mark.parametrize("before", ["", "x" * 990])
def test_progress_has_no_secret_also_where_it_is_cut(play, before):
    async def dev(turn):
        turn.progress(f"{before}{KEY} is tried")
        await asyncio.sleep(10)

    async def story(co):
        await co.node.send("dev", "go", id="one")
        await asyncio.sleep(1)
        status = await co.node.status("dev", "one")
        assert status.progress == f"{before}*** is tried"[:1000]

    play(story, dev=dev)


@pytest.mark.certifies(2654)
def test_items_pages_and_questions_have_no_secret(play):
    said = f"{KEY} was refused"
    heard = []

    async def dev(turn):
        if turn.events[0].type == "a2a_message":
            return None
        calls = [
            ("work_create", {"title": said, "body": said}),
            ("work_comment", {"key": "ENG-1", "text": said}),
            ("page_write", {"title": "Notes", "body": said}),
        ]
        for name, arguments in calls:
            assert not (await turn.call_tool(name, arguments)).failed
        await turn.ask("qa", said)
        parked = await agents_of(turn).approvals.ask_person(turn, said, fence=fence_of(turn))
        return Suspend(parked.run_id)

    async def qa(turn):
        heard.append(turn.text)
        for name, arguments in ("work_get", {"key": "ENG-1"}), ("page_get", {"page": "docs/Notes"}):
            heard.append((await turn.call_tool(name, arguments)).text)

    async def story(co):
        await co.node.send("dev", "go")
        await co.idle()
        heard.append(json.dumps(await co.ask("run.ls")))

    play(story, dev=dev, qa=qa)
    assert [text.count("*** was refused") >= 1 for text in heard] == [True] * 4
    assert KEY not in "".join(heard)


@pytest.mark.certifies(2655)
@pytest.mark.parametrize("place", ["environment", ".env"])
def test_an_answer_keeps_the_values_of_settings(play, place, tmp_path, monkeypatch):
    for name, value in SETTINGS.items():
        if place == ".env":
            env_file.write(tmp_path, name, value)
        else:
            monkeypatch.setenv(name, value)

    async def dev(turn):
        return turn.text

    async def story(co):
        text = "order by created_at; see reports/2027.csv"
        assert await co.request("dev", text) == text

    play(story, dev=dev)


@pytest.mark.certifies(2655)
@pytest.mark.parametrize("place", ["environment", ".env"])
@pytest.mark.parametrize("value", ["open-sesame", "swordfish"])
def test_a_weak_key_that_the_company_names_is_masked(play, place, value, tmp_path, monkeypatch):
    if place == ".env":
        env_file.write(tmp_path, "SHOP_KEY", value)
    else:
        monkeypatch.setenv("SHOP_KEY", value)

    async def dev(turn):
        return f"it is {value}"

    async def story(co):
        assert await co.request("dev", "go") == "it is ***"

    ops = '{name: Ops, handler: {command: [echo, "${SHOP_KEY}"]}}'
    play(story, COMPANY.replace("{name: QA}", ops), dev=dev)


@pytest.mark.certifies(2655)
@pytest.mark.parametrize(
    ("name", "value", "is_secret"),
    [
        ("SORT_KEY", "userCreatedAt", False),
        ("PARTITION_KEY", "CUSTOMER_ID", False),
        ("CACHE_KEY", "v2:sessions:eu-west-1", False),
        ("S3_KEY", "uploads/2027/01/summary-final.tar.gz", False),
        ("SSH_KEY", "/home/kim/.ssh/id_ed25519", False),
        ("SHOP_API_KEY", "open-sesame", True),
        ("SECRET_KEY", "open-sesame", True),
        ("SHOP_SECRET", "open-sesame", True),
    ],
)
def test_a_name_or_a_random_value_makes_a_secret(name, value, is_secret):
    assert redaction.is_secret(name, value) == is_secret


@pytest.mark.certifies(2655)
@pytest.mark.parametrize(
    "encode",
    [
        bytes.hex,
        lambda data: data.hex().upper(),
        lambda data: str(uuid.UUID(bytes=data)),
        lambda data: base64.b64encode(data).decode(),
        lambda data: base64.urlsafe_b64encode(data).decode(),
        lambda data: base64.b32encode(data).decode(),
    ],
)
def test_a_generated_key_of_128_bits_is_a_secret(encode):
    keys = (encode(random.randbytes(16)) for _ in range(1000))
    assert [key for key in keys if not redaction.is_secret("SHOP_KEY", key)] == []


def test_a_log_hides_the_value_of_any_key(monkeypatch):
    monkeypatch.setenv("SHOP_KEY", "open-sesame")
    assert traceback_of(ValueError("open-sesame")) == "ValueError: ***"
