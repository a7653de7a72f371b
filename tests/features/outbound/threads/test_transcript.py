"""A turn's transcript, its stop, and its answer on the item."""

import asyncio
from contextlib import suppress

import pytest

from crewlet.agents import posting
from crewlet.agents.conversation.logged_turn import OTHER_LOGS
from crewlet.agents.conversation.rows import Begun, End, Events, Result
from crewlet.agents.conversation.turn_entries import Entry, entries_of, page_of
from crewlet.common import redaction
from tests.agents.loop.rig import Rig
from tests.doubles import Answer, Vendor
from tests.features.work.wakes.scene import in_scene
from tests.node.operated import on_nodes
from tests.web.api.served import client, token

SECRET = 'pass"word-of-the-test'


def brief(entries):
    return [(one["kind"], one.get("tool", ""), one.get("status", "")) for one in entries]


async def only_turn(node):
    (turn,) = (await node.one("history.turns"))["rows"]
    return turn


@pytest.mark.certifies(161)
@pytest.mark.certifies(187)
def test_the_entries_of_a_running_turn_are_read_on_every_node(monkeypatch):
    vendor = Vendor(
        Answer("Looking.", calls=[("look", {"q": SECRET})]),
        Answer("", calls=[("comment", {"fail": True})]),
        "All done.",
    )
    rig = Rig(monkeypatch, vendor)

    async def test(*nodes):
        redaction.register([SECRET])
        await nodes[0].node.send("dev", "work")
        await asyncio.sleep(0.5)
        path = f"/turns/{(await only_turn(nodes[0]))['id']}/transcript"
        secret = await token(nodes[0], role="operator")
        for node in nodes:
            (first,) = (await client(node, secret).get(path)).json()["rows"]
            assert first["running"]
            assert brief(first["steps"]) == [
                ("input", "", ""),
                ("text", "", ""),
                ("call", "look", ""),
            ]
            assert first["steps"][-1]["text"].replace(" ", "") == '{"q":"***"}'
        await asyncio.sleep(10)
        for node in nodes:
            again = {"after": first["after"], "seat": "dev"}
            (rest,) = (await client(node, secret).get(path, params=again)).json()["rows"]
            assert not rest["running"]
            assert brief(rest["steps"]) == [
                ("result", "look", ""),
                ("call", "comment", ""),
                ("result", "comment", "failed"),
                ("answer", "", ""),
            ]
            assert rest["steps"][0]["call"] == first["steps"][-1]["call"]
            assert [rest["steps"][n]["text"] for n in (0, -1)] == ["look done", "All done."]
        assert (await client(node, secret).get("/turns/none/transcript")).status_code == 404

    on_nodes(test, "n1", "n2", turn=rig._turn, company=rig.text)


async def entries(node, turn):
    found = await node.one("turn.transcript", id=turn["id"])
    return [one["kind"] for one in found["steps"]]


def test_a_sent_task_keeps_its_entries_when_many_later_ones_follow(monkeypatch):
    rig = Rig(monkeypatch, Vendor(lambda asked: "Done."))

    async def test(node):
        await node.node.send("dev", "first")
        await asyncio.sleep(1)
        first = await only_turn(node)
        for number in range(OTHER_LOGS + 1):
            await node.node.send("dev", f"task {number}")
            await asyncio.sleep(1)
        assert await entries(node, first) == ["input", "answer"]

    on_nodes(test, "n1", turn=rig._turn, company=rig.text)


def test_a_later_attempt_shows_the_entries_that_it_continues(monkeypatch):
    look = Answer("", calls=[("look", {})])
    rig = Rig(monkeypatch, Vendor(look, "Done."))

    async def fails_once(turn):
        if turn.attempt > 1:
            return await rig._turn(turn)
        with suppress(TimeoutError):
            await asyncio.wait_for(rig._turn(turn), 0.5)
        await asyncio.sleep(60)
        raise RuntimeError("lost")

    async def test(node):
        await node.node.send("dev", "work")
        while len(turns := (await node.one("history.turns"))["rows"]) < 2:
            await asyncio.sleep(0.1)
        assert (await entries(node, turns[0]))[:2] == ["input", "call"]
        await asyncio.sleep(30)
        assert await entries(node, turns[0]) == ["input", "call", "result", "answer"]

    on_nodes(test, "n1", turn=fails_once, company=rig.text)


def test_a_turn_has_its_own_rows_and_the_writes_of_a_program():
    rows = [
        Events(turn_id="a", ids=("1",), text="first", insiders=True),
        End(answer="one"),
        Events(turn_id="b", ids=("2",), text="second", insiders=True),
        Begun(tool="merge", digest="", arguments="{}", key=""),
        Events(turn_id="c", ids=("3",), text="meanwhile", insiders=True),
        Result(begun=4, status="succeeded", text="merged"),
    ]
    for turn, events in (("b", ()), ("replay", ("2",))):
        entries = entries_of(enumerate(rows, 1), turn, events)
        assert [one.text for one in entries] == ["second", "{}", "merged"]


def test_a_page_ends_between_rows():
    entries = [Entry(position=1 + n // 3, kind="call", text="") for n in range(600)]
    page, more = page_of(entries, 0)
    assert (len(page), more) == (501, True)
    assert page_of(entries, page[-1].position) == (entries[501:], False)


def test_a_stop_ends_one_turn_and_leaves_the_seat_running(monkeypatch):
    rig = Rig(monkeypatch, Vendor(Answer("", calls=[("look", {})]), "Next."))

    async def test(*nodes):
        await nodes[0].node.send("dev", "work")
        await asyncio.sleep(0.5)
        stop = {"handle": "dev", "turn_id": (await only_turn(nodes[0]))["id"]}
        assert (await nodes[0].refused("turn.stop", handle="dev", turn_id="x")).code == "not_now"
        assert [(await node.one("turn.stop", **stop))["changed"] for node in nodes] == [True, False]
        await asyncio.sleep(5)
        await nodes[0].node.send("dev", "more")
        await asyncio.sleep(5)
        turns = (await nodes[1].one("history.turns"))["rows"]
        assert [one["outcome"] for one in turns] == ["ack", "stopped"]

    on_nodes(test, "n1", "n2", turn=rig._turn, company=rig.text)


AGENT = "models: {m: {openai: m, base_url: 'http://m.test/v1'}}\nhandler: {agent: {models: [m]}}\n"


@pytest.mark.parametrize(
    ("more", "posted"),
    [(AGENT, ["done"]), (f"{AGENT}answers: record\n", []), ("handler: {command: [cat]}\n", [])],
)
def test_an_agent_answers_on_the_item_that_addressed_it(monkeypatch, more, posted):
    monkeypatch.setattr(posting, "runs_model", lambda turn: True)

    async def test(scene):
        await scene.new(assignee="dev")
        await scene.set(priority="high")
        assert scene.woken() == [("dev", "assigned"), ("dev", "followed")]
        assert [one.text for one in (await scene.item()).comments] == posted

    in_scene(test, more=more)
