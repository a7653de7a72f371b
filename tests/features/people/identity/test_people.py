"""People on whole nodes: their rules, what their logins allow, and when those end."""

import asyncio
import os
import re

import pytest
from msgspec import Raw

from actors.admin import Caller, Refused
from crewlet.company import parse_company
from crewlet.errors import ConfigError
from crewlet.features.people.identity import domain, rules
from crewlet.framework.people import ROLES, Visitor, includes
from crewlet.node.verbs import dispatcher, operations_of
from crewlet.node.verbs.operator_tools import assistant_tools
from crewlet.web.api import tokens
from tests.agents.loop import rig as loop_rig
from tests.agents.loop.rig import Rig
from tests.doubles import Answer, Vendor
from tests.features.people.identity.people import (
    COMPANY,
    WITHOUT_IAM,
    code,
    iam,
    on,
    refused,
    stall,
    with_session,
    with_token,
)
from tests.node.operated import on_nodes
from tests.web.api.served import client, token

UNAUTHORIZED, FORBIDDEN, OK = (401, "unauthorized"), (403, "forbidden"), (200, None)
ADDRESS = "ada@example.com"
PAUSE = {"url": "/acts/seat.pause", "json": {"handle": "dev"}}


def test_each_human_seat_gets_an_operator_once():
    async def test(one, two):
        people = (await iam(two, "ls"))["people"]
        assert [(p["login"], p["role"], p["seat"], p["email"]) for p in people] == [
            ("ada", "operator", "ada", "ada@example.com"),
            ("bob", "operator", "bob", ""),
        ]
        await iam(one, "rm", login="bob")
        await one.one("apply", text=COMPANY.replace("{name: Ops}", "{name: Kim, kind: human}"))
        await asyncio.sleep(5)
        assert [p["login"] for p in (await iam(two, "ls"))["people"]] == ["ada"]
        remedy = "crewlet invite kim --name NAME"
        assert remedy in (await one.refused("invite", person="kim")).message
        trail = [(e["act"], e["on"]) for e in (await iam(two, "trail"))["entries"]]
        assert trail == [("remove", "bob"), ("adopt", "bob"), ("adopt", "ada")]

    on_nodes(test, "n1", "n2", company=COMPANY)


def test_the_file_can_name_the_first_admin():
    async def test(node):
        holder = await node.node.parts.bindings.holder("bob")
        assert (await iam(node, "show", login=holder.person))["role"] == "admin"

    on_nodes(test, company=f"{COMPANY}first_admin: bob\n")
    for text, words in ((COMPANY, "dev is an agent"), (WITHOUT_IAM, "without `iam: true`")):
        with pytest.raises(ConfigError, match=words):
            parse_company(f"{text}first_admin: {'dev' if text is COMPANY else 'ada'}\n")


def test_every_route_with_every_kind_of_login():
    async def test(node):
        for role in ROLES:
            await iam(node, "add", login=role, role=role)
        clients = {role: await with_token(node, role, role) for role in ROLES}
        ended = await with_token(node, "ada")
        await iam(node, "end_all", login="ada")
        runner, domains = node.node.api.runner, node.node.parts.domains
        endpoints = [*runner.endpoints, *runner.endpoints_of(*domains.used_by(domains.company()))]
        for each in endpoints:
            await asyncio.sleep(0.1)
            path, body = re.sub(r"\{.+?\}", "x", each.path), {"x": 1} if each.act else None
            for http in (client(node), ended):
                assert code(await http.request(each.method, path, json=body)) == UNAUTHORIZED, path
            for role, http in clients.items():
                answer = await http.request(each.method, path, json=body)
                assert (answer.status_code == 403) != includes(role, each.role), (role, path)
        for http in (client(node), ended):
            assert code(await http.post("/operator/mcp", json={})) == UNAUTHORIZED
        own = {each.verb: each.role for each in endpoints if each.path.startswith("/iam/")}
        for_all = {"iam.ls", "iam.show", "token.create", "token.ls", "token.revoke"}
        assert own == {verb: "viewer" if verb in for_all else "admin" for verb in own}
        assert len(own) == 11

    on_nodes(test, company=COMPANY)


def test_the_rules_of_people(monkeypatch):
    monkeypatch.setattr(rules, "MAX_PEOPLE", 4)
    monkeypatch.setattr(domain, "MAX_TRAIL", 3)

    async def test(one, two):
        for args, reason in (
            ({"login": "ada"}, "taken"),
            ({"login": "kim", "seat": "ada"}, "taken"),
            ({"login": "kim", "email": " ADA@example.com"}, "taken"),
            ({"login": "kim", "seat": "dev"}, "unknown_seat"),
            ({"login": "kim", "email": "kim"}, "invalid"),
            ({"login": "kim", "email": "k\x1b@x"}, "invalid"),
            *(({"login": login}, "invalid") for login in ("", "Kim", "a/b", "kim\n", "k" * 64)),
        ):
            assert (await refused(one, "add", role="viewer", **args)).code == reason, args
        adds = (iam(node, "add", login="kim", role="admin") for node in (one, two))
        results = await asyncio.gather(*adds, return_exceptions=True)
        assert sorted(isinstance(each, Refused) for each in results) == [False, True]
        for verb, args in (("rm", {}), ("set", {"role": "viewer"}), ("set", {"disabled": True})):
            assert (await refused(two, verb, login="kim", **args)).code == "last_admin"
        await iam(one, "add", login="lee", role="admin")
        assert "at most 4 people" in (await refused(one, "add", login="max", role="viewer")).message
        removals = (iam(one, "rm", login="kim"), iam(two, "set", login="lee", disabled=True))
        results = await asyncio.gather(*removals, return_exceptions=True)
        assert [r.failure.code for r in results if isinstance(r, Refused)] == ["last_admin"]
        assert (await iam(one, "set", login="bob", seat="bob"))["outcome"] == "unchanged"
        assert (await iam(one, "set", login="bob", seat=None))["seat"] == ""
        first = await iam(two, "trail", limit=2)
        assert (first["entries"][0]["by"], first["entries"][0]["changes"]) == ("ann", {"seat": ""})
        rest = await iam(two, "trail", before=first["next"])
        _, *of_seats = rest["entries"]  # beyond the limit, the first entry of each seat stays
        assert ([one["changes"]["seat"] for one in of_seats], rest["next"]) == (
            ["bob", "ada"],
            None,
        )

    on_nodes(test, "n1", "n2", company=COMPANY)


def test_the_four_read_levels():
    async def test(one, two):
        position = (await iam(one, "add", login="kim", role="viewer"))["position"]
        http = await with_token(two, "bob", "viewer")
        assert (await http.get("/iam/people")).json()["level"] == "stale"
        for level in ("linearizable", "session", "stale", "consistent_prefix"):
            asked = {"read_level": level, "min_position": position}
            answer = (await http.get("/iam/people/kim", params=asked)).json()
            assert (answer["level"], answer["role"]) == (level, "viewer")

    on_nodes(test, "n1", "n2", company=COMPANY)


@pytest.mark.certifies(760)
@pytest.mark.parametrize(
    ("verb", "args"),
    [
        ("set", {"login": "ada", "disabled": True}),
        ("rm", {"login": "ada"}),
        ("end_all", {"login": "ada"}),
        ("end_all", {}),
    ],
)
def test_a_persons_logins_end_on_every_node_and_never_return(verb, args):
    async def test(*nodes):
        own = [await with_token(nodes[0], "ada"), await with_session(nodes[1], "ada")]
        clients = [on(node, http) for node in nodes for http in own]
        machine = await with_token(nodes[0], "", name="ci")
        assert [code(await http.get("/seats")) for http in clients] == [OK] * 6
        await iam(nodes[2], verb, **args)
        assert [code(await http.post(**PAUSE)) for http in clients] == [UNAUTHORIZED] * 6
        await asyncio.sleep(5)
        if verb == "rm":
            await iam(nodes[2], "add", login="ada", role="operator", seat="ada")
        await iam(nodes[2], "set", login="ada", disabled=False)
        assert [code(await http.get("/seats")) for http in clients] == [UNAUTHORIZED] * 6
        states = {row["name"]: row["state"] for row in await nodes[0].ask("token.ls")}
        assert states == {"ada-operator": "ended", "ci": "valid"}
        again = await with_token(nodes[2], "ada", name="new")
        for node in nodes:  # each has cached the earlier person
            assert code(await on(node, again).get("/seats")) == OK
        await nodes[0].one("apply", text=WITHOUT_IAM)
        assert code(await clients[0].get("/seats")) == UNAUTHORIZED
        assert code(await machine.get("/seats")) == OK

    on_nodes(test, "n1", "n2", "n3", company=COMPANY)


@pytest.mark.certifies(761)
def test_a_node_that_still_has_a_person_disabled_accepts_their_new_token():
    async def test(one, two):
        old = on(two, await with_token(one, "ada"))
        await asyncio.sleep(1 - asyncio.get_running_loop().time() % 1)  # a new period of the cache
        await iam(one, "set", login="ada", disabled=True)
        assert code(await old.get("/session")) == UNAUTHORIZED
        await iam(one, "set", login="ada", disabled=False)
        assert code(await on(two, await with_token(one, "ada", name="new")).get("/session")) == OK

    on_nodes(test, "n1", "n2", company=COMPANY)


@pytest.mark.certifies(761)
def test_a_node_that_cannot_tell_answers_503_and_all_else_works(monkeypatch):
    async def test(node):
        ada, machine = await with_session(node, "ada"), await with_token(node, "", name="ci")
        stall(monkeypatch, node)
        await asyncio.sleep(5)
        for answer in (await ada.get("/session"), await ada.post(**PAUSE)):
            assert code(answer) == (503, "stalled")
        assert code(await machine.post("/acts/send", json={"handle": "dev", "text": "x"})) == OK
        await node.one("send", handle="ops", text="x")
        await token(node, "other")
        assert {row["state"] for row in await node.ask("token.ls")} == {"valid", "unknown"}
        assert await node.node.parts.bindings.holder(None, "ann") == tokens.MACHINE
        await asyncio.sleep(5)
        assert len(await node.recorded("agent_turn_completed")) == 2
        monkeypatch.undo()
        assert code(await ada.get("/session")) == OK

    on_nodes(test, company=COMPANY)


@pytest.mark.certifies(760)
def test_a_login_never_exceeds_its_persons_role():
    async def test(node):
        bob, narrow = await with_session(node, "bob"), await with_token(node, "bob", "viewer")
        kim = {"login": "kim", "role": "viewer"}
        assert code(await bob.post("/iam/people", json=kim)) == FORBIDDEN
        await iam(node, "set", login="bob", role="admin")
        assert code(await narrow.post(**PAUSE)) == FORBIDDEN
        assert code(await bob.post("/iam/people", json=kim)) == OK
        assert code(await bob.patch("/iam/people/kim", json={"role": "admin"})) == OK
        assert code(await bob.patch("/iam/people/bob", json={"role": "viewer"})) == OK
        assert code(await bob.post(**PAUSE)) == FORBIDDEN
        session = (await bob.get("/session")).json()
        assert (session["role"], session["person"], session["seat"]) == ("viewer", "bob", "bob")
        assert (await iam(node, "trail", login="kim"))["entries"][0]["by"] == "bob"
        for person in ("bob", ""):
            failure = await node.refused("token.create", name="x", role="admin", person=person)
            assert failure.code == "bad_args"

    on_nodes(test, company=COMPANY)


def test_people_manage_their_own_tokens(monkeypatch):
    monkeypatch.setattr(tokens, "MAX_PER_PERSON", 2)

    async def test(node):
        await iam(node, "set", login="ada", role="admin")
        ada, bob = await with_session(node, "ada"), await with_token(node, "bob", "viewer")
        machine = await with_token(node, "", name="ci")
        for http, more in (
            (machine, {}),
            (bob, {"role": "operator"}),
            (bob, {"person": "ada"}),
            (bob, {"person": ""}),
        ):
            assert code(await http.post("/iam/tokens", json={"name": "x", **more})) == FORBIDDEN
        (made,) = (await bob.post("/iam/tokens", json={"name": "laptop"})).json()["rows"]
        assert (await client(node, made["token"]).get("/session")).json()["person"] == "bob"
        assert code(await bob.post("/iam/tokens", json={"name": "third"})) == (409, "too_many")
        listed = [row["name"] for row in (await bob.get("/iam/tokens")).json()["rows"]]
        assert listed == ["bob-viewer", "laptop"]
        assert code(await bob.delete("/iam/tokens/ci")) == (404, "not_found")
        assert code(await bob.delete("/iam/tokens/laptop")) == OK
        assert code(await ada.delete("/iam/tokens/ci")) == OK
        for _ in range(2):
            await asyncio.sleep(1)
            newest = await with_session(node, "ada")
        assert [code(await http.get("/seats")) for http in (ada, newest)] == [UNAUTHORIZED, OK]

    on_nodes(test, company=COMPANY)


@pytest.mark.certifies(762)
@pytest.mark.parametrize("answers", ["ada", "root"])
def test_only_an_approver_or_an_admin_answers_over_http(monkeypatch, answers):
    monkeypatch.setattr(loop_rig, "COMPANY", COMPANY)
    asks = Answer("", calls=[("ask_person", {"question": "Which branch?"})])
    rig = Rig(monkeypatch, Vendor(asks, *["Done."] * 5))

    async def test(one, two):
        await iam(one, "add", login="root", role="admin")
        await iam(one, "add", login="guest", role="operator")
        others = [await with_token(two, login) for login in ("bob", "guest")]
        others.append(await with_token(one, "", name="ada"))  # a name binds nothing
        await others[0].post("/work", json={"title": "Do", "assignee": "dev", "project": "ENG"})
        await asyncio.sleep(10)
        (row,) = await one.ask("todo")
        said = {"handle": "dev", "run_id": row["id"], "text": "Use main."}
        for http in others:
            assert code(await http.post("/acts/run.answer", json=said)) == (403, "not_approver")
            assert code(await http.post("/work/ENG-1/comments", json={"text": "Use dev."})) == OK
        assistant = Caller(-1, "ada", person="ada", seat="ada", role="operator")
        tools = assistant_tools(one.node.parts, operations_of(one.node.parts), assistant)
        assert not (await tools.call("work_comment", {"key": "ENG-1", "text": "Use dev."})).failed
        await asyncio.sleep(10)
        assert [each["id"] for each in await one.ask("todo")] == [row["id"]]
        http = await with_session(two, answers)
        assert code(await http.post("/acts/run.answer", json=said)) == OK
        shown = await one.one("run.show", handle="dev", run_id=row["id"])
        assert shown["answered_by"].removeprefix("operator ") == answers

    on_nodes(test, "n1", "n2", turn=rig._turn, company=rig.text)


def test_the_sockets_user_acts_as_their_person_and_a_turn_changes_no_person(monkeypatch):
    async def test(node):
        await iam(node, "rm", login="bob")
        await iam(node, "add", login="ann", role="viewer", seat="bob")
        new = {"title": "x", "project": "ENG", "assignee": "me"}
        await node.one("state.write", verb="work.new", args=new)
        item = await node.one("state.read", verb="work.show", args={"key": "ENG-1"})
        assert item["assignee"] == "bob"
        acted = (await node.recorded("operator_acted"))[-1]
        facts = [acted.value(name, str, "") for name in ("person", "actor_seat", "transport")]
        assert facts == ["ann", "bob", "socket"]
        monkeypatch.setattr(dispatcher, "started_by_turn", lambda pid, turn_running: True)
        write = node.dispatcher.verbs()["state.write"]
        with pytest.raises(Refused, match="is for people"):
            write.run(write.args("iam.add"), Caller(1000, "ann", pid=os.getppid()))

    on_nodes(test, company=COMPANY)


@pytest.mark.parametrize("verb", ["iam.trail", "iam.ls", "iam.show"])
def test_a_turn_reads_no_people_on_any_way(monkeypatch, verb):
    async def test(node):
        monkeypatch.setattr(dispatcher, "started_by_turn", lambda pid, turn_running: True)
        verbs, turn = node.dispatcher.verbs(), Caller(1000, "ann", pid=os.getppid())
        read, named = verbs["state.read"], f'{{"verb": "{verb}"}}'.encode()
        for way, args in (
            (read, read.args(verb)),
            (verbs["on"], dispatcher.On("n2", "state.read", Raw(named))),
        ):
            with pytest.raises(Refused, match=f"`{verb.replace('.', ' ')}` is for people"):
                await anext(way.run(args, turn))
        assert [row["items"] async for row in read.run(read.args("work.ls"), turn)] == [[]]

    on_nodes(test, company=COMPANY)


def test_only_an_admin_and_the_person_see_an_address_and_an_account():
    async def test(node):
        await node.node.parts.bindings.people.sign_in(Visitor(email=ADDRESS, subject="idp 7"))
        await iam(node, "add", login="root", role="admin")
        for login, role, sees in (
            ("bob", "viewer", False),
            ("bob", "operator", False),
            ("", "operator", False),
            ("root", "viewer", False),
            ("root", "admin", True),
            ("ada", "viewer", True),
        ):
            http = await with_token(node, login, role, f"{role}-{login or 'ci'}")
            listed = (await http.get("/iam/people")).json()["people"][0]
            for ada in (listed, (await http.get("/iam/people/ada")).json()):
                expected = ("ada", ADDRESS, "idp 7") if sees else ("ada", "", "")
                assert (ada["login"], ada["email"], ada["subject"]) == expected, (login, role)
            for path in ("/company", "/seats", "/events/details", "/company/revisions"):
                assert ADDRESS not in (await http.get(path)).text.lower(), path

    on_nodes(test, company=COMPANY)


@pytest.mark.certifies(763)
def test_tokens_keep_their_seat_when_identity_is_turned_on(monkeypatch):
    async def seat_of(http):
        made = await http.post("/work", json={"title": "x", "project": "ENG", "assignee": "me"})
        if made.status_code != 200:
            return made.json()["error"]
        return (await http.get(f"/work/{made.json()['key']}")).json()["assignee"]

    async def test(one, two):
        names = ("ada", "dev", "kim")
        clients = [client(two, await token(one, name, role="operator")) for name in names]
        clients.append(await with_session(two, "bob"))
        seats = ["ada", "no_seat", "no_seat", "bob"]
        assert [await seat_of(http) for http in clients] == seats
        assert code(await clients[0].get("/iam/tokens")) == (404, "domain_off")
        await two.one("apply", text=COMPANY)
        assert [await seat_of(http) for http in clients] == seats
        await asyncio.sleep(5)
        await one.one("apply", text=COMPANY.replace("{name: Ops}", "{name: Kim, kind: human}"))
        await iam(one, "add", login="kim", role="operator", seat="kim")
        await asyncio.sleep(5)
        assert [await seat_of(http) for http in clients] == seats
        await iam(one, "set", login="ada", disabled=True)
        assert await seat_of(clients[0]) == "unauthorized"

    on_nodes(test, "n1", "n2", company=WITHOUT_IAM)
