"""The tracker on nodes in virtual time: tools, `turn.work` and REST."""

import asyncio
import json

import pytest

import crewlet
from crewlet.agents.calls import execution
from crewlet.errors import StoreUnavailable
from crewlet.features.work.tracker.arguments import Create
from crewlet.features.work.tracker.operations import create
from crewlet.framework.domains.parts import LogAccess
from tests.features.work.wakes.scene import ROOT, in_scene
from tests.storage.statelog.served import USING, on_fleet
from tests.web.api.served import client, token

pytestmark = pytest.mark.slow


async def send(scene, *handles):
    for handle in handles:
        await scene.first.one("send", handle=handle, text="go")
    await asyncio.sleep(60)


def in_a_turn(work):
    """Run `work(turn)` in a turn of dev, and raise what it raises."""
    results = []

    async def handler(scene, turn):
        if turn.text == "go":
            results.extend(await asyncio.gather(work(turn), return_exceptions=True))

    in_scene(lambda scene: send(scene, "dev"), handler)
    [result] = results
    if result is not None:
        raise result


@pytest.mark.quick
@pytest.mark.certifies(560)
def test_of_two_agents_that_take_one_item_one_has_it_and_the_other_is_told_who():
    results, both = {}, asyncio.Barrier(2)

    async def handler(scene, turn):
        if turn.text == "go":
            await both.wait()
            try:
                results[turn.seat.handle] = (await turn.work.take("ENG-1"))["outcome"]
            except crewlet.Rejected as no:
                results[turn.seat.handle] = (no.reason, no.details["by"])

    async def test(scene):
        await scene.new()
        by_node = {scene.first.node.fleet.owner_of(seat): seat for seat in ("lead", "dev", "ops")}
        assert len(by_node) == 2
        await send(scene, *by_node.values())
        winner = (await scene.item()).assignee
        assert results.pop(winner) == "applied"
        assert list(results.values()) == [("taken", winner)]

    in_scene(test, handler, nodes=("n1", "n2"))


@pytest.mark.quick
@pytest.mark.parametrize("step", ["after_write_called", "after_write_recorded"])
@pytest.mark.certifies(561)
def test_a_turn_that_dies_after_filing_an_item_leaves_one(step, monkeypatch):
    deaths, keys = [step], []

    def reached(name):
        if name in deaths:
            raise StoreUnavailable(deaths.pop())

    async def handler(scene, turn):
        if turn.text == "go":
            keys.append((await turn.work.create("Fix it"))["key"])

    async def test(scene):
        await send(scene, "dev")
        assert (deaths, keys) == ([], ["ENG-1"])
        assert (await scene.new()).result["key"] == "ENG-2"

    monkeypatch.setattr(execution, "reached", reached)
    in_scene(test, handler)


def test_writers_on_three_nodes_that_rest_on_one_item_all_finish():
    async def test(scene):
        await scene.new()
        args = Create(title="Waits", blocked_by=("ENG-1",))
        nodes = [operated.node for operated in scene.nodes] * 4
        callers = (
            LogAccess(service=node.state_logs, company=node.company, by=ROOT) for node in nodes
        )
        await asyncio.gather(*(create(access, args) for access in callers))
        assert len((await scene.item()).blocks) == 12

    in_scene(test, nodes=("n1", "n2", "n3"))


def test_names_are_checked_against_the_company():
    async def work(turn):
        for wrong, reason, words in [
            ({"assignee": "opps"}, "unknown_seat", "there are: ops, ada, lead, dev"),
            ({"followers": ["x"]}, "unknown_seat", "no seat is called 'x'"),
            ({"ask": "me"}, "invalid", "your own seat"),
            ({"project": "web"}, "unknown_project", "there are: ENG"),
            ({"mentions": ["ada"]}, "bad_params", "no argument 'mentions'"),
        ]:
            with pytest.raises(crewlet.Rejected, match=words) as caught:
                await turn.work.create("Fix it", **wrong)
            assert caught.value.reason == reason
        with pytest.raises(crewlet.Rejected, match="no seat is called"):
            await turn.work.list(assignee="opps")
        made = await turn.work.create("Fix it", assignee="me", followers=["Ada", "@ops"])
        assert (made["key"], made["assignee"]) == ("ENG-1", "dev")
        await turn.work.update("ENG-1", followers={"remove": ["me", "gone"]})
        assert (await turn.work.get("ENG-1"))["followers"] == ["ada", "ops"]
        mine = await turn.work.list(mine=True)
        assert ([item["key"] for item in mine["items"]], mine["level"]) == (
            ["ENG-1"],
            "linearizable",
        )

    in_a_turn(work)


def test_a_text_that_was_cut_can_be_read_whole():
    long = '"\n' * 24_000 + "end"

    async def work(turn):
        await turn.work.create("Long", body=long)
        await turn.work.comment("ENG-1", long)
        result = await turn.call_tool("work_get", {"key": "ENG-1"})
        assert len(result.text.encode()) <= 64 * 1024
        assert "[cut: " in json.loads(result.text)["body"]
        for whole in ("body", 1):
            text, offset = "", 0
            while offset is not None:
                part = await turn.work.get("ENG-1", whole=whole, offset=offset)
                text, offset = text + part["text"], part["next_offset"]
            assert text == long
        with pytest.raises(crewlet.Rejected, match="has no comment 2"):
            await turn.work.get("ENG-1", whole=2)

    in_a_turn(work)


def test_rest_files_reads_and_changes_with_if_match():
    async def test(scene):
        http = client(scene.first, await token(scene.first, role="operator"))
        made = await http.post("/work", json={"title": "Fix it", "due": "2027-01-01"})
        assert (made.json()["key"], made.headers["etag"]) == ("ENG-1", '"1"')
        match = {"if-match": made.headers["etag"]}
        change = {"due": None, "assignee": "dev", "labels": {"add": ["bug"]}}
        assert (await http.patch("/work/eng-1", json=change, headers=match)).status_code == 200
        late = await http.patch("/work/ENG-1", json={"title": "Late"}, headers=match)
        assert (late.status_code, late.json()["error"]) == (412, "version_mismatch")
        assert (await http.patch("/work/ENG-1", json={"labels": ["x"]})).status_code == 400
        said = await http.post("/work/ENG-1/comments", json={"text": "Why?", "ask": "ops"})
        await asyncio.sleep(5)
        shown = await http.get("/work/ENG-1", params={"min_position": said.json()["position"]})
        item = shown.json()
        assert (item["due"], item["title"], shown.headers["etag"]) == (None, "Fix it", '"2"')
        assert {turn["seat"] for turn in item["turns"]} >= {"dev", "ops"}
        listed = (await http.get("/work", params={"label": "bug", "blocked": "false"})).json()
        assert (len(listed["items"]), listed["level"]) == (1, "stale")
        changes = await http.get("/work/changes", params={"since": made.json()["position"]})
        fields = [change["field"] for change in changes.json()["changes"]]
        assert fields == ["assignee", "due", "labels", "comment"]
        assert len((await http.get("/work/ENG-1/history")).json()["changes"]) == 6
        for text, labels in {"BU": ["bug"], "x": []}.items():
            assert (await http.get(f"/work/labels?text={text}")).json()["labels"] == labels
        load = (await http.get("/work/load")).json()
        assert load["projects"] == [{"key": "ENG", "unit": "Workshop", "lead": "lead"}]
        assert (await http.get("/work/changes", params={"since": "OTHER@1:1"})).status_code == 400
        assert (await http.delete("/work/ENG-1")).status_code == 200
        assert (await http.get("/work/ENG-1")).status_code == 404

    in_scene(test)


def test_a_full_list_is_a_conflict_and_not_a_rate_limit():
    async def test(fleet):
        node = await fleet.start()
        await node.file_item(labels=[f"l{n}" for n in range(50)])
        reply = await node.change(labels={"add": ["more"]})
        assert (reply.status_code, reply.json()["error"]) == (409, "too_many")

    on_fleet(test)


def test_a_wrong_choice_or_a_bare_list_is_told_what_fits():
    async def test(fleet):
        node = await fleet.start()
        for reply, way_out in (
            (await node.change(state="in_progress"), "one of: doing, done, dropped, review, todo"),
            (await node.read(order="oldest"), "order is one of: changed, newest, priority"),
            (await node.change(labels=["bug"]), 'labels takes {"add": [...]}'),
        ):
            assert (reply.status_code, way_out in reply.json()["message"]) == (400, True)

    on_fleet(test)


def test_a_project_that_left_the_company_is_archived_and_can_still_be_read():
    async def test(fleet):
        node = await fleet.start(company=USING.replace("project: ENG", "project: OLD"))
        await node.file_item(state="done")
        await node.ask("apply", text=USING)
        await asyncio.sleep(5)
        listed = (await node.read("/work/projects")).json()["projects"]
        shown = [(one["key"], one["open"], one["closed"], one["archived"]) for one in listed]
        assert shown == [("ENG", 0, 0, False), ("OLD", 0, 1, True)]
        for path in ("/work", "/work/load"):
            assert (await node.read(path, project="OLD")).status_code == 200
            assert (await node.read(path, project="NEW")).json()["error"] == "unknown_project"
        assert (await node.file_item(project="OLD")).json()["error"] == "unknown_project"

    on_fleet(test)


@pytest.mark.certifies(167)
@pytest.mark.parametrize(("keys", "charged"), [(("ENG-1", "eng-1"), 1), (("ENG-1", "ENG-2"), 0)])
def test_a_turn_that_no_item_woke_is_charged_to_the_only_item_that_it_wrote_to(keys, charged):
    async def handler(scene, turn):
        for key in keys if turn.text == "go" else ():
            await turn.work.comment(key, f"About {key}.")

    async def test(scene):
        await scene.new()
        await scene.new()
        await send(scene, "dev")
        assert [one.seat for one in (await scene.item()).turns].count("dev") == charged

    in_scene(test, handler)
