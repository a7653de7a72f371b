"""Handlers on a node inside a program: results of any type, the folder, calls before the start."""

import asyncio
import os
from dataclasses import dataclass

import pytest
from structlog.testing import capture_logs

from actors.delivery import Dead, Delivery
from crewlet import Node, topics
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeSettings, parse_company
from crewlet.errors import NodeRefused
from tests.node.conversing import talking

pytestmark = pytest.mark.slow


@dataclass
class Result:
    text: str


def results_of(value):
    """Return the turn outcomes and the answers after ten minutes."""
    outcomes, heard = [], []

    async def test(talk):
        async def work(turn):
            return value

        talk.work = work
        talk.node.on_answer(lambda handle, answer: heard.append(answer))
        await talk.node.send("dev", "go")
        await asyncio.sleep(600)
        assert len(talk.turns) == 1 and await talk.waiting() == 0
        outcomes.extend(*(await talk.outcomes()).values())

    talking(test)
    return outcomes, heard


@pytest.mark.field("R14")
@pytest.mark.field("A17.6")
@pytest.mark.parametrize(
    ("value", "answer"),
    [
        ({"ok": [1]}, '{"ok":[1]}'),
        (True, "true"),
        (b"caf\xc3\xa9", "café"),
        (Result("hi"), '{"text":"hi"}'),
    ],
    ids=["dict", "bool", "bytes", "dataclass"],
)
def test_returned_data_is_the_answer_and_the_function_runs_once(value, answer):
    assert results_of(value) == (["ack"], [answer])


@pytest.mark.field("R14")
@pytest.mark.field("A17.6")
def test_a_value_without_a_text_form_is_given_up_once_with_a_warning():
    with capture_logs() as logs:
        assert results_of(object()) == (["abandon"], [])
    (warning,) = (entry for entry in logs if entry["event"] == "handler_result_unusable")
    assert "returned object" in warning["reason"]


def a_node(tmp_path, monkeypatch):
    (tmp_path / "where").write_text("#!/bin/sh\npwd -P\n")
    (tmp_path / "where").chmod(0o755)
    (tmp_path / "a.yaml").write_text(
        "name: A\nroles: [{name: Dev, handle: dev, handler: {command: [./where]}}]\n"
    )
    monkeypatch.chdir(tmp_path)
    return Node("a.yaml", broker=MemoryBroker().client("node-0"), web=False, admin=False)


@pytest.mark.real
@pytest.mark.field("R15")
def test_commands_keep_their_folder_after_a_chdir(tmp_path, monkeypatch):
    async def main():
        node, heard = a_node(tmp_path, monkeypatch), asyncio.Queue()
        os.chdir("/")
        node.on_answer(lambda handle, answer: heard.put_nowait(answer))
        async with node, asyncio.timeout(20):
            await node.send("dev", "go")
            assert await heard.get() == str(tmp_path.resolve())

    asyncio.run(main())


@pytest.mark.field("A17.7")
def test_a_send_before_the_start_says_how_to_start(tmp_path, monkeypatch):
    async def main():
        node = a_node(tmp_path, monkeypatch)
        with pytest.raises(NodeRefused, match="async with"):
            await node.send("dev", "go")
        await node.stop()

    asyncio.run(main())


@pytest.mark.real
def test_streams_in_memory_are_dated_by_the_clock_of_the_node(tmp_path):
    company = parse_company("{name: Acme, roles: [{name: Dev}]}")
    settings = NodeSettings(stream=StreamSettings(type="memory"))
    lost = Delivery(mailbox=topics.inbox_of("dev"), body=b"", count=None, position=9, receipt="")

    async def main():
        async with Node(company, settings=settings, data=tmp_path, web=False, admin=False) as node:
            before = node.clock.now()
            await node.parts.broker.settle([(lost, Dead("dated"))])
            (letter,) = await node.parts.broker.dead_letters(1)
            assert before <= letter.at <= node.clock.now()

    asyncio.run(main())
