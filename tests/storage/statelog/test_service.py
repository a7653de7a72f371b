"""State logs on whole nodes: turning them on, their failures, REST, verbs and tools."""

import asyncio
import json
import subprocess
import sys
from importlib.util import find_spec

import pytest
from msgspec.structs import replace
from openapi_spec_validator import validate

from actors.admin import Refused
from crewlet.broker.memory import MemoryBroker
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeSettings, check_text, parse_company
from crewlet.errors import ConfigError
from crewlet.framework.domains.replies import MAX_TOOL_BYTES, tool_text
from crewlet.framework.domains.tools import AssistantTools, SeatTools
from crewlet.node import Node
from crewlet.node.features import logs_of
from crewlet.node.revisions.difference import difference
from crewlet.node.stores.state_logs import check_state_logs, log_trouble
from crewlet.storage.statelog.copy.replica import Replica
from crewlet.storage.statelog.copy.supervisor import MAX_BUGS
from tests.agents.sessions import call, calling, on_seat
from tests.node.operated import COMPANY
from tests.storage.statelog.served import LOG, USING, on_fleet
from tests.web.api.served import OWN, browser, client, token

pytestmark = pytest.mark.slow

UNITS = """
name: T
project: all
work_tools: read
units:
  - name: Product
    lead: Boss
    roles: [{name: Boss, work_tools: all}]
    units:
      - {name: Web, project: Web, space: WEB, page_tools: none, roles: [{name: Dev}]}
"""


def error_of(response):
    return response.status_code, response.json().get("error")


def test_keys_are_canonical_and_inherit_lead_and_tools():
    company = parse_company(UNITS)
    projects = [(one.key, one.unit, one.lead) for one in company.projects.values()]
    assert projects == [("ALL", "", ""), ("WEB", "Web", "boss")]
    assert [company.project_of(handle) for handle in ("boss", "dev")] == ["ALL", "WEB"]
    assert [company.space_of(handle) for handle in ("boss", "dev")] == ["", "web"]
    assert company.work_tools == {"boss": "all", "dev": "read"}
    assert company.page_tools == {"dev": "none"}
    changed = parse_company(UNITS.replace("project: all", "space: all").replace("none", "read"))
    lines = ("- project ALL", "+ space all", "~ page_tools of dev")
    assert difference(company, changed).settings == lines


@pytest.mark.parametrize(
    ("key", "words"), [("web", "already defined on line 3"), ("A-1", "not a project key")]
)
def test_a_repeated_or_invalid_key_is_reported(key, words):
    (problem,) = check_text(UNITS.replace("project: all", f"project: {key}"))
    assert words in str(problem)


@pytest.mark.certifies(7)
def test_a_broker_that_cannot_keep_a_log_is_refused_only_if_a_domain_is_used():
    memory = StreamSettings(type="memory")
    for stream in (memory, StreamSettings(store_dir="")):
        node = Node(parse_company(USING), settings=NodeSettings(stream=stream))
        with pytest.raises(ConfigError, match="would lose the log of tracker and pages"):
            asyncio.run(node.start())
    with pytest.raises(ConfigError, match="has no state logs"):
        check_state_logs(parse_company(USING), object(), StreamSettings(), logs_of())
    check_state_logs(parse_company(COMPANY), object(), memory, logs_of())
    check_state_logs(parse_company(USING), MemoryBroker().client("n1"), memory, logs_of())


@pytest.mark.long
def test_a_node_without_a_domain_imports_none():
    names = {
        "crewlet.features.work.tracker.domain",
        "crewlet.features.knowledge.pages.domain",
        "crewlet.storage.statelog.copy.replica",
    }
    assert all(map(find_spec, names))
    program = (
        "import sys; from tests.node.operated import on_nodes\n"
        "async def test(node): await node.ask('alarms')\n"
        "on_nodes(test)\n"
        f"loaded = sys.modules.keys() & {names}\n"
        "assert not loaded, loaded"
    )
    subprocess.run([sys.executable, "-c", program], check=True)


def test_a_revision_turns_a_domain_on_and_off_and_its_log_stays():
    async def test(fleet):
        node = await fleet.start(company=COMPANY)
        assert error_of(await node.read()) == (404, "domain_off")
        assert error_of(await client(node).get("/work")) == (401, "unauthorized")
        assert not fleet.logs.followers
        await node.ask("apply", text=USING)
        assert (await node.file_item()).json()["key"] == "ENG-1"
        await node.ask("apply", text=f"{COMPANY}space: eng\n")
        assert [follower.stream for follower in fleet.logs.followers] == ["CREWLET_PAGES_LOG"]
        assert error_of(await node.read()) == (404, "domain_off")
        await node.ask("apply", text=USING)
        assert (await node.read("/work/ENG-1", read_level="linearizable")).is_success

    on_fleet(test)


@pytest.mark.parametrize(("error", "halts"), [(OSError("no space"), False), (KeyError("x"), True)])
def test_a_copy_that_cannot_start_takes_only_its_own_domain_out(monkeypatch, error, halts):
    attempts, start = [], Replica.start

    async def failing(replica):
        if replica.domain.name == "tracker" and len(attempts) < 8:
            attempts.append(asyncio.get_running_loop().time())
            raise error
        await start(replica)

    monkeypatch.setattr(Replica, "start", failing)

    async def test(fleet):
        node = await fleet.start()
        assert error_of(await node.read()) == (503, "stalled")
        assert (await node.read("/pages")).is_success
        assert log_trouble(node.node.state_logs).code == "stalled"
        assert [alarm["code"] for alarm in await node.ask("alarms")] == ["log_stalled"]
        await node.one("send", handle="dev", text="hi")
        await asyncio.sleep(120)
        assert len(await node.recorded("agent_turn_completed")) == 1 and not node.node.failed
        assert len(attempts) == (MAX_BUGS if halts else 8)
        assert attempts[-1] - attempts[-2] > 2 * (attempts[1] - attempts[0])
        assert ("halted" in (await node.read()).text) == halts
        assert (log_trouble(node.node.state_logs) is None) != halts

    on_fleet(test)


@pytest.mark.certifies(226, 239, 240, 241, 242, 274)
def test_rest_and_the_websocket_share_one_grammar():
    async def test(fleet):
        node, other = await fleet.start(), await fleet.start("n2")
        position = (await node.file_item()).json()["position"]
        assert position == f"{LOG}@1:1"
        viewer = await node.node.api.authenticator.check(await token(node, "v"), "token")
        for level in ("linearizable", "session", "stale", "consistent_prefix"):
            params = {"read_level": level, "min_position": position}
            answer = (await other.read(**params)).json()
            assert (answer["level"], len(answer["items"])) == (level, 1)
            assert answer["position"] == {"stream": LOG, "generation": 1, "seq": 1}
            assert (
                json.loads(await other.node.api.runner.query(viewer, "work.ls", params)) == answer
            )
        assert (await node.read(max_lag_seconds=0.5)).json()["level"] == "stale"
        assert (await node.read(read_level="linearizable", max_lag_seq=0)).is_success
        assert (await node.one("state.read", verb="work.ls"))["level"] == "linearizable"
        for params in (
            {"read_level": "session"},
            {"read_level": "newest"},
            {"read_level": "linearizable", "max_lag_seq": 5},
            {"max_lag_seconds": "nan"},
            {"max_lag_seq": -1},
            {"min_position": "7"},
            {"level": "stale"},
        ):
            assert error_of(await node.read(**params)) == (400, "bad_params"), params
            with pytest.raises(Refused) as raised:
                await node.node.api.runner.query(viewer, "work.ls", params)
            assert raised.value.failure.code == "bad_params"
        with pytest.raises(Refused, match="no question"):
            await node.node.api.runner.query(viewer, "work.new", {"title": "a"})

    on_fleet(test)


def test_writes_over_rest_have_an_author_a_version_and_an_operation_id():
    async def test(fleet):
        node = await fleet.start()
        viewer = client(node, await token(node, "reports"))
        assert error_of(await viewer.post("/work", json={"title": "a"})) == (403, "forbidden")
        first = (await node.file_item()).json()
        assert (await node.file_item(op_id=first["op_id"])).json() == first
        assert error_of(await node.file_item(op_id="1")) == (400, "bad_params")
        assert error_of(await node.file_item(assignee="who"))[0] == 400
        etag = {"if-match": (await viewer.get("/work/ENG-1")).headers["etag"]}
        boss = client(node, await token(node, "boss", role="operator"))
        taken = await boss.patch("/work/ENG-1", json={"take": True}, headers=etag)
        assert taken.headers["etag"] != etag["if-match"]
        late = await boss.patch("/work/ENG-1", json={"state": "done"}, headers=etag)
        assert error_of(late) == (412, "version_mismatch")
        assert error_of(await node.change("ENG-9", state="done")) == (404, "not_found")
        assert error_of(await boss.patch("/work/ENG-1", json={"key": "ENG-2"})) == (400, "bad_args")
        posing = client(node, await token(node, "dev", role="operator"))
        await posing.post("/work", json={"title": "b"})
        await (await browser(node)).post("/work", json={"title": "b"}, headers=OWN)
        allowed = (await boss.put("/work/ENG-1")).headers["allow"]
        assert sorted(allowed.split(", ")) == ["DELETE", "GET", "HEAD", "PATCH"]
        records = [
            json.loads(entry.body) for entry in fleet.logs.get(LOG).entries if b'"by"' in entry.body
        ]
        assert [record["by"] for record in records] == [
            {"name": "ci-n1", "role": "operator"},
            {"name": "boss", "role": "operator", "seat": "boss"},
            {"name": "dev", "role": "operator"},
            {"name": "Ann B.", "role": "operator"},
        ]
        document = (await viewer.get("/openapi.json")).json()
        assert (
            "`skew`" in document["paths"]["/work/{key}"]["patch"]["responses"]["503"]["description"]
        )
        fleet.logs.quorum = False
        unknown = await node.file_item("c")
        assert (unknown.status_code, unknown.json()["outcome"]) == (202, "unknown")

    on_fleet(test)


@pytest.mark.long
def test_the_openapi_document_with_both_domains_is_valid():
    async def test(fleet):
        validate((await (await fleet.start()).read("/openapi.json")).json())

    on_fleet(test)


def test_a_process_of_a_turn_reads_but_does_not_write_as_an_operator(monkeypatch):
    async def test(fleet):
        node = await fleet.start()
        monkeypatch.setattr("crewlet.node.verbs.dispatcher.started_by_turn", lambda *_, **__: True)
        failure = await node.refused("state.write", verb="work.new", args={"title": "a"})
        assert failure.code == "people_only" and "`work new`" in failure.message
        failure = await node.refused("state.read", verb="work.new", args={"title": "a"})
        assert failure.code == "unknown_verb"
        assert (await node.one("state.read", verb="work.ls"))["items"] == []
        node.node.company = parse_company(f"{USING}work_tools: none\n")
        failure = await node.refused("state.read", verb="work.ls")
        assert failure.code == "people_only" and "crewlet mcp" in failure.message

    on_fleet(test)


@pytest.mark.certifies(232)
def test_tools_read_at_linearizable_and_take_no_level_seat_or_author():
    async def test(fleet):
        node = (await fleet.start()).node
        tools = AssistantTools(node.parts.domains, "ann", of_turn=False)
        for tool in await tools.tools():
            named = set(tool.parameters["properties"])
            assert not named & {"read_level", "min_position", "seat", "by", "author"}
            assert "$ref" not in json.dumps(tool.parameters)
        written = json.loads((await tools.call("work_create", {"title": "a"})).text)
        answer = json.loads((await tools.call("work_list", {})).text)
        assert (answer["level"], answer["position"]) == ("linearizable", written["position"])
        refused = await tools.call("work_list", {"read_level": "stale"})
        assert refused.failed and json.loads(refused.text)["refused"] == "bad_params"
        reading = AssistantTools(node.parts.domains, "ann", of_turn=True)
        assert (await reading.call("work_create", {"title": "a"})).failed

    on_fleet(test)


@pytest.mark.parametrize("setting", ["all", "insiders", "read", "none"])
def test_work_tools_limits_what_a_seat_may_call(setting):
    seen = {}

    async def handler(turn):
        seen.update({tool.name: tool.insiders for tool in await turn.tools()})
        seen["failed"] = (await turn.call_tool("work_create", {"title": "a"})).failed

    async def test(fleet):
        node = await fleet.start(company=f"{USING}work_tools: {setting}\n", turn=handler)
        await node.one("send", handle="dev", text="hi")
        await asyncio.sleep(20)
        listed = {row["tool"] for row in await node.ask("tools.ls", handle="dev")}
        assert listed == seen.keys() - {"failed"}
        assert (await node.one("tools.show", handle="dev", tool="page_write"))["parameters"]
        assert (await node.refused("tools.call", handle="dev", tool="page_write")).exit == 3

    on_fleet(test)
    assert seen["failed"] == (setting in ("read", "none"))
    assert seen.get("work_create") == {"all": False, "insiders": True}.get(setting)
    assert ("work_list" in seen, "page_write" in seen) == (setting != "none", True)


@pytest.mark.certifies(257)
def test_a_turn_that_loses_an_answer_and_moves_to_another_node_writes_nothing_twice(monkeypatch):
    nodes, ended, real = [], [], SeatTools.call

    async def losing(source, turn, name, arguments):
        result = await real(source, turn, name, arguments)
        if len(nodes) == 1 and "ENG-2" in result.text:
            await asyncio.Event().wait()
        return result

    monkeypatch.setattr(SeatTools, "call", losing)

    async def handler(turn):
        if turn.seat.handle == "dev" and turn.events[0].type == "task_assigned":
            nodes.append(turn.turn_id)
            keys = [(await turn.work.create(title="same"))["key"]]
            for state in ("doing", "review", "doing"):
                await turn.work.update(keys[0], state=state)
            keys.append((await turn.work.create(title="same"))["key"])
            ended.append(keys)

    async def test(fleet):
        first = await fleet.start(turn=handler)
        await first.one("send", handle="dev", text="hi")
        await asyncio.sleep(20)
        await first.node.drain(0.1)
        await first.node.stop()
        second = await fleet.start("n2", turn=handler)
        await asyncio.sleep(60)
        assert len(set(nodes)) == 2 and ended == [["ENG-1", "ENG-2"]]
        records = [one for one in fleet.logs.get(LOG).entries if ".item." in one.subject]
        assert len(records) == 5
        assert '"state":"doing"' in (await second.read("/work/ENG-1")).text

    on_fleet(test)


@on_seat
async def test_a_model_that_resumes_repeats_only_its_open_call(seat):
    seat.board.TOOLS = (replace(seat.board.TOOLS[-1], name="file", operation=True),)
    session = await seat.open("e1")
    for id in ("a", "b"):
        made = call("file", id, text="same")
        await session.log.append(calling(made))
        await (session.call(made) if id == "a" else seat.die_in(session, made))
    await asyncio.sleep(3600)
    await (await seat.open("e1")).call(made)
    first, second, again = (arguments["key"] for _, arguments in seat.board.effects)
    assert first != second == again


def test_a_long_answer_is_cut_and_stays_json():
    reply = {"body": "ü" * 100_000, "title": "short", "position": "P"}
    cut = json.loads(text := tool_text(reply))
    assert MAX_TOOL_BYTES - 10 < len(text.encode()) <= MAX_TOOL_BYTES
    assert cut["body"].endswith("more characters]") and cut["title"] == "short"
    cut = json.loads(text := tool_text({"rows": [{"n": n, "t": "x" * 300} for n in range(400)]}))
    assert len(text) <= MAX_TOOL_BYTES and cut["rows"][-1].endswith("more rows]")
