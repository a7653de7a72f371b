"""A person's session: who it is, what it may approve, how long it lasts, and its chat."""

import asyncio
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from crewlet.company import parse_company
from crewlet.company.secret import Secret
from crewlet.errors import ConfigError
from crewlet.features.outbound.hook import post_notice
from crewlet.web.api.people import person_for
from crewlet.web.api.tokens import Holder
from tests.agents.loop import rig as loop_rig
from tests.agents.loop.rig import Rig
from tests.doubles import Answer, Vendor
from tests.node.operated import COMPANY, on_nodes
from tests.web.api.served import OWN, client, refusal

DAY_S = 86400
TWO = """
name: T
project: ENG
approvers: [ann]
roles: [{name: Ann, kind: human}, {name: Bob, kind: human}, {name: Dev}, {name: Ops}]
"""


async def session(node, person, **more):
    http = client(node)
    code = await node.node.api.authenticator.tokens.login_code(
        "operator", 60, "root", holder=Holder(person), **more
    )
    await http.post("/session", json={"code": code}, headers=OWN)
    http.headers.update(OWN)
    return http


@pytest.mark.parametrize("way", ["button", "comment"])
def test_only_an_approver_approves_and_the_record_names_them(monkeypatch, way):
    monkeypatch.setattr(loop_rig, "COMPANY", TWO)
    rig = Rig(monkeypatch, Vendor(Answer("", calls=[("merge", {"pr": 7})]), "Merged."))

    async def test(first, second):
        ann, bob = await session(first, "ann"), await session(second, "bob")
        await ann.post("/work", json={"title": "Merge it", "assignee": "dev", "project": "ENG"})
        await asyncio.sleep(10)
        (row,) = (await bob.get("/todo")).json()["rows"]
        wanted = {"kind": "approval", "conversation": "tracker:ENG-1", "people": ["ann"]}
        assert wanted.items() <= row.items()
        yes = {"handle": "dev", "run_id": row["id"], "text": "yes"}
        comment = {"text": f"crewlet approve {row['id']}"}
        assert refusal(await bob.post("/acts/run.answer", json=yes)) == (403, "forbidden")
        if way == "button":
            await ann.post("/acts/run.answer", json=yes)
        else:
            await bob.post("/work/ENG-1/comments", json=comment)
            await asyncio.sleep(10)
            assert rig.made == []
            await ann.post("/work/ENG-1/comments", json=comment)
        await asyncio.sleep(10)
        assert rig.names == ["merge"]
        assert (await first.one("run.show", handle="dev", run_id=row["id"]))["answered_by"] == "ann"
        assert await first.ask("todo") == []

    on_nodes(test, "n1", "n2", turn=rig._turn, company=rig.text)


def test_only_an_approvers_comment_answers_a_question(monkeypatch):
    monkeypatch.setattr(loop_rig, "COMPANY", TWO)
    asks = Answer("", calls=[("ask_person", {"question": "Which branch?"})])
    rig = Rig(monkeypatch, Vendor(asks, "Done.", "Done."))

    async def test(node):
        ann, bob = await session(node, "ann"), await session(node, "bob")
        await ann.post("/work", json={"title": "Merge it", "assignee": "dev", "project": "ENG"})
        await asyncio.sleep(10)
        (row,) = await node.ask("todo")
        for person, still_open in ((bob, [row["id"]]), (ann, [])):
            await person.post("/work/ENG-1/comments", json={"text": "Use main."})
            await asyncio.sleep(10)
            assert [one["id"] for one in await node.ask("todo")] == still_open

    on_nodes(test, turn=rig._turn, company=rig.text)


def test_the_only_human_is_the_default_unless_that_would_take_a_right():
    assert person_for(parse_company(COMPANY), None) == "boss"
    assert person_for(parse_company(COMPANY), "") == ""
    assert person_for(parse_company(f"{COMPANY}approvers: []\n"), None) == ""
    assert person_for(parse_company(TWO), None) == ""


def test_an_invited_session_is_renewed_and_ends_without_its_seat(monkeypatch):
    async def test(node):
        assert (await node.refused("invite", person="dev")).code == "unknown_seat"
        assert (await (await session(node, "gone")).get("/session")).status_code == 401
        plain, invited = await session(node, "boss"), await session(node, "boss", invited=True)
        clock = node.node.api.authenticator._clock
        start = clock.now()
        for day, status in ((29, 200), (58, 200), (89, 401)):
            later = start.fromtimestamp(start.timestamp() + day * DAY_S, start.tzinfo)
            with monkeypatch.context() as patch:
                patch.setattr(type(clock), "now", lambda _, at=later: at)
                assert (await plain.get("/session")).status_code == 401
                assert (await invited.get("/session")).status_code == status

    on_nodes(test)


def test_a_chat_remembers_and_stays_a_chat(monkeypatch):
    vendor = Vendor("A long tagline.", "Short.")
    rig = Rig(monkeypatch, vendor)

    async def test(node):
        ann = await session(node, "ann")
        for text in ("Draft a tagline", "Make it shorter"):
            task = {"handle": "dev", "text": text, "conversation": "tracker:ENG-1", "sender": "x"}
            await ann.post("/acts/send", json=task)
            await asyncio.sleep(5)
        assert "A long tagline." in str(vendor.seen[-1].messages)
        turns = (await node.one("history.turns"))["rows"]
        seen = [(one["conversation"], one["woken_by"]) for one in turns]
        assert seen == [("chat:tracker:ENG-1", "ann")] * 2
        for name in ("a b", "a\n", "x" * 201):
            refused = await node.refused("send", handle="dev", text="x", conversation=name)
            assert refused.code == "bad_args"

    on_nodes(test, turn=rig._turn, company=rig.text)


@pytest.mark.real
def test_a_notice_is_posted_with_a_link_and_calls_no_channel():
    got = []

    class Hook(BaseHTTPRequestHandler):
        def do_POST(self):
            got.append(json.loads(self.rfile.read(int(self.headers["content-length"]))))
            self.send_response(200 if self.path == "/hook" else 404)
            self.end_headers()

    payload = {"run_id": "approval-1", "text": "<!channel> @here"}
    with HTTPServer(("127.0.0.1", 0), Hook) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        urls = [Secret(f"http://127.0.0.1:{server.server_port}/{one}") for one in ("hook", "x")]
        errors = [asyncio.run(post_notice(url, payload, "https://crew.test")) for url in urls]
        server.shutdown()
    assert errors == ["", "status 404"]
    assert got[0]["text"] == "<\u200b!channel> @\u200bhere\nhttps://crew.test/#/?id=approval-1"


def test_the_notify_url_is_a_secret(monkeypatch):
    monkeypatch.setenv("HOOK", "https://chat.test/hooks/abc")
    text = COMPANY + 'notify: {url: "${HOOK}"}\n'
    assert "https://chat.test/hooks/abc" in parse_company(text).secrets()
    monkeypatch.setenv("HOOK", "chat.test/hooks/abc")
    with pytest.raises(ConfigError, match="must start with https"):
        parse_company(text)
