"""Asks each question of rights.py through every door."""

import asyncio
import json
import re
from contextlib import asynccontextmanager, suppress

import pytest

from actors.admin import Caller, Refused
from crewlet.framework.people import ROLES, includes
from crewlet.node.features import logs_of
from crewlet.node.verbs import callers, dispatcher, operations_of
from crewlet.web.api.table import Endpoint
from tests.features.knowledge.learning.school import REVIEWED, attend, calls, remember
from tests.features.knowledge.learning.school import TOOLS as OF_SERVERS
from tests.features.knowledge.skills.shelf import skill
from tests.features.people.identity.people import iam, with_token
from tests.features.people.identity.rights import CALLERS, EFFECTS, NOT_BY, TOOLS, VERBS
from tests.node.operated import Operated
from tests.web.api.served import client

pytestmark = pytest.mark.certifies(943)

ADDRESS = "bob@example.com"
COMPANY = REVIEWED.replace("roles:", f"roles:\n  - {{name: Bob, kind: human, email: {ADDRESS}}}")
COMPANY += "iam: true\nfirst_admin: ada\napprovers: [ada]\nartifacts: true\nskill_space: skills\n"
OF_LOGS = {name: one for log in logs_of() for name, one in log.parts().verbs.items()}
UNFIT = {"no_such_argument": "1"}
"""Whoever passes the guard with it is refused for it, so no verb takes effect."""


@pytest.fixture(autouse=True)
def _no_rate_limit(monkeypatch):
    monkeypatch.setattr("crewlet.web.api.rate.Rate.allows", lambda *_: True)


def by_name(table):
    return {name: (role, more) for role, more, names in table for name in names.split()}


def verbs_of(node):
    return {**operations_of(node.node.parts), **OF_LOGS}


def request(http, endpoint, args, **in_path):
    args = dict(args)
    path = re.sub(r"{(\w+).*?}", lambda m: args.pop(m[1], in_path.get(m[1], "1")), endpoint.path)
    return http.request(endpoint.method, path, **{"json" if endpoint.act else "params": args})


async def mcp(http, method, **params):
    message = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
    accept = {"accept": "application/json, text/event-stream"}
    return (await http.post("/operator/mcp", json=message, headers=accept)).json()["result"]


@asynccontextmanager
async def live_stream(node, http):
    """Yield a function that asks on /ws/stream, and the list of all frames."""
    inward = asyncio.Queue()
    outward = asyncio.Queue()
    frames = []
    headers = [(b"host", b"127.0.0.1"), (b"authorization", http.headers["authorization"].encode())]
    scope = {"type": "websocket", "path": "/ws/stream", "query_string": b"", "headers": headers}
    inward.put_nowait({"type": "websocket.connect"})
    served = asyncio.ensure_future(node.node.api.app()(scope, inward.get, outward.put))

    async def ask(verb, args):
        text = json.dumps({"type": "query", "id": verb, "verb": verb, "args": args})
        inward.put_nowait({"type": "websocket.receive", "text": text})
        while True:
            frames.append(json.loads((await asyncio.wait_for(outward.get(), 60)).get("text", "{}")))
            if frames[-1].get("id") == verb:
                return frames[-1]

    try:
        yield ask, frames
    finally:
        inward.put_nowait({"type": "websocket.disconnect", "code": 1000})
        await served


@pytest.mark.quick
def test_each_verb_has_a_row_that_holds_over_http_and_on_the_live_stream():
    async def test(school):
        node = Operated(school.node)
        verbs = verbs_of(node)
        rows = by_name(VERBS)
        assert set(verbs) ^ set(rows) == set(), "give each verb a row in rights.py"
        for role in ROLES:
            http = await with_token(node, "ada", role)
            async with live_stream(node, http) as (ask, _):
                for name, (least, _) in rows.items():
                    answer = (await ask(name, UNFIT))["error"]
                    if least is None:
                        status = (await http.post(f"/acts/{name}", json={})).status_code
                        assert (verbs[name].route, answer, status) == ("", "unknown_verb", 404), (
                            name
                        )
                        continue
                    endpoint = Endpoint(name, verbs[name])
                    over_http = await request(http, endpoint, UNFIT)
                    assert over_http.status_code == (400 if includes(role, least) else 403), name
                    is_question = not (endpoint.act or endpoint.operation.sends_events)
                    assert answer == (over_http.json()["error"] if is_question else "unknown_verb")
        anonymous = client(node)
        for name in (name for name, one in verbs.items() if one.route):
            assert (await request(anonymous, Endpoint(name, verbs[name]), {})).status_code == 401

    attend(test, COMPANY)


def test_each_row_holds_for_a_turn_at_the_socket(monkeypatch):
    class Args:
        def __init__(self, verb):
            self.verb = verb

        def __getattr__(self, name):
            return ""

    def refusal(socket, name):
        """The guard decides before the first row is asked for."""
        outer = name
        if name in OF_LOGS:
            outer = "state.write" if OF_LOGS[name].acts else "state.read"
        try:
            socket[outer].run(Args(name), Caller(1000, "ada", pid=2**30))
        except Refused as refused:
            return refused.failure.code

    async def test(school):
        socket = Operated(school.node).dispatcher.verbs()
        rows = by_name(VERBS)
        monkeypatch.setattr(dispatcher, "started_by_turn", lambda *_, **__: True)
        monkeypatch.setattr(callers, "_in_sandbox", lambda pid: False)
        expected = {name: None if may else "people_only" for name, (_, may) in rows.items()}
        assert {name: refusal(socket, name) for name in rows} == expected
        monkeypatch.setattr(callers, "_in_sandbox", lambda pid: True)
        assert {refusal(socket, name) for name in rows} == {"sandboxed"}

    attend(test, COMPANY)


def test_assistants_and_seats_have_the_tools_of_their_rows_and_no_others():
    async def test(school):
        node = Operated(school.node)
        rows = by_name(TOOLS)
        every = {*rows, "run_answer", "lesson_add", "token_create", "artifact_share", "iam_ls"}
        for role in ROLES:
            http = await with_token(node, "ada", role)
            own = {name for name, (least, _) in rows.items() if least and includes(role, least)}
            assert {one["name"] for one in (await mcp(http, "tools/list"))["tools"]} == own
            for name in sorted(every - own):
                assert "there is no tool" in str(await mcp(http, "tools/call", name=name)), name
        await node.one("skill.put", name="a", text=skill("a"))
        listed = {row["tool"] for row in await node.ask("tools.ls", handle="dev")}
        listed -= {tool.name for tool in OF_SERVERS}
        assert listed == {name for name, (_, of_seat) in rows.items() if of_seat}

    attend(test, COMPANY)


async def teach(school, key):
    text = f"rule of {key}"
    ways = {
        "lesson.add": {"handle": "dev", "text": text},
        "work.comment": {"key": key, "text": f"remember: {text}"},
        "send": {"handle": "dev", "text": f"remember: {text}"},
    }

    async def happened():
        return ("active", text) in await school.lessons()

    return ways, happened


async def write_a_skill(school, key):
    name = key.lower()

    async def happened():
        return name in [row["name"] for row in await school.ask("skill.ls")]

    return {"page.new": {"space": "skills", "title": name, "body": skill(name)}}, happened


async def approve(school, key):
    async def waiting():
        rows = [row for row in await school.ask("todo") if row["kind"] == "approval"]
        return [row["id"] for row in rows if row["conversation"] == f"tracker:{key}"]

    async def happened():
        return not await waiting()

    school.main.script = [calls(("merge", {})), "Done."]
    await school.write("work.comment", key=key, text="@dev merge it")
    await asyncio.sleep(10)
    (run_id,) = await waiting()
    answer = {"handle": "dev", "run_id": run_id, "text": "yes"}
    return {"run.answer": answer, "work.comment": {"key": key, "text": "crewlet approve"}}, happened


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize(
    ("effect", "prepare", "verb"),
    [
        *(("teach", teach, verb) for verb in ("lesson.add", "work.comment", "send")),
        ("write a skill", write_a_skill, "page.new"),
        *(("approve", approve, verb) for verb in ("run.answer", "work.comment")),
    ],
)
def test_the_same_callers_bring_an_effect_about_by_each_way(effect, prepare, verb):
    async def attempt(school, who, args):
        node = Operated(school.node)
        tool = "page_write" if verb == "page.new" else verb.replace(".", "_")
        if who == "terminal":
            with suppress(Refused):
                await (school.write if verb in OF_LOGS else school.ask)(verb, **args)
        elif who == "seat":
            await school.send("go", calls((tool, args)), to="triage")
        elif who == "assistant":
            http = await with_token(node, "root", "admin", who)
            assert "argument" not in str(await mcp(http, "tools/call", name=tool, arguments=args))
        else:
            http = await with_token(node, *CALLERS[who], who)
            await request(http, Endpoint(verb, verbs_of(node)[verb]), args)
        await asyncio.sleep(10)

    async def test(school):
        await iam(Operated(school.node), "add", login="root", role="admin")
        await iam(Operated(school.node), "add", login="guest", role="operator")
        succeeded = set()
        for who in ("terminal", "seat", "assistant", *CALLERS):
            (item,) = await school.write("work.new", title=who, project="ENG", assignee="dev")
            await asyncio.sleep(10)
            ways, happened = await prepare(school, item["key"])
            await attempt(school, who, ways[verb])
            if await happened():
                succeeded.add(who)
        assert succeeded == EFFECTS[effect] - NOT_BY.get((effect, verb), set())

    attend(test, COMPANY)


def test_no_door_shows_a_viewer_a_lesson_an_address_or_a_token():
    async def test(school):
        node = Operated(school.node)
        secret = (await node.one("token.create", name="ci"))["token"]
        await school.write("work.new", title=f"use {secret}", project="ENG", assignee="dev")
        await asyncio.sleep(10)
        await school.say("@octo-dev look", remember("k", "a proposed text"), by="stranger")
        assert "a proposed text" in str(await node.ask("todo"))
        *_, turn_id = await school.values("agent_turn_started", "turn_id")
        names = {"handle": "dev", "key": "ENG-1", "login": "bob", "turn_id": turn_id, "id": turn_id}
        http = await with_token(node, "ada", "viewer")
        shown = {}
        async with live_stream(node, http) as (ask, shown["stream"]):
            for name, one in verbs_of(node).items():
                if one.route.startswith("GET "):
                    shown[name] = (await request(http, Endpoint(name, one), {}, **names)).text
                    await ask(name, {})
        for tool in (await mcp(http, "tools/list"))["tools"]:
            args = {key: names.get(key) for key in tool["inputSchema"].get("required", ())}
            shown[f"mcp {tool['name']}"] = await mcp(
                http, "tools/call", name=tool["name"], arguments=args
            )
        assert "use ***" in shown["work.show"] and "dev/k" in shown["todo"]
        for text in (secret, ADDRESS, "a proposed text"):
            assert [door for door, answer in shown.items() if text in str(answer)] == [], text

    attend(test, COMPANY)
