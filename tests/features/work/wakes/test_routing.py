"""A change in the tracker or the pages wakes the seats that it concerns."""

import asyncio
from datetime import timedelta

import httpx2
import pytest

from crewlet.agents.trust.insiders import from_insiders
from crewlet.events import Trace
from crewlet.features.approvals.notify import Notifier
from crewlet.features.knowledge.pages import operations as pages
from crewlet.features.knowledge.pages.arguments import CreatePage
from crewlet.features.work.tracker.arguments import ListEdit
from crewlet.node.console.start_files import company_file
from crewlet.sources import Notification
from crewlet.sources.generic.source import Generic
from crewlet.storage.statelog.envelope import OPERATOR, Author
from crewlet.storage.statelog.position import Position
from crewlet.web import make_app
from tests.features.work.wakes.scene import ADA, in_scene, seat


@pytest.mark.certifies(121, 245)
def test_a_turn_starts_at_once_with_its_trigger_as_the_floor() -> None:
    floors = []

    async def handler(scene, turn):
        node = next(one.node for one in scene.nodes if one.node.turns.all_running())
        floors.append((node.node_id, node.state_logs.floors.of("CREWLET_TRACKER_LOG")))

    async def test(scene) -> None:
        for handle in ("dev", "ops", "lead"):
            written = await scene.new(assignee=handle, wait_s=0.001)
            turn = scene.turns[-1]
            assert (turn.seat.handle, turn.addressed) == (handle, True)
            assert Position.parse(turn.events[0].trigger_position) == written.position
            assert floors[-1][1] == written.position
            assert turn.conversation.conversation_identity == f"tracker:{written.result['key']}"
            assert (turn.work_item.key, turn.work_item_basis) == (written.result["key"], "trigger")
            await asyncio.sleep(1)
        assert "n2" in [node for node, _ in floors]  # it wrote nothing before its turn

    in_scene(test, handler, nodes=("n1", "n2"))


def test_each_reason_wakes_its_seat_and_never_the_author() -> None:
    async def test(scene) -> None:
        await scene.new()
        assert scene.woken() == [("lead", "unclaimed")]
        await scene.new(by=seat("lead"))
        await scene.set(by=seat("dev"), take=True)
        assert scene.woken() == []
        await scene.comment("Which one?", by=seat("dev"), ask="ops")
        assert scene.woken() == [("ops", "asked")]
        await scene.comment("This, @lead", by=seat("ops"), answers=1)
        assert scene.woken() == [("dev", "answered"), ("lead", "mentioned")]
        await scene.set(priority="high")
        assert not any(turn.addressed for turn in scene.turns)
        assert scene.woken() == [("dev", "followed"), ("ops", "followed")]
        await scene.set(by=seat("ops"), followers=ListEdit(remove=("ops",)))
        await scene.set("ENG-2", by=seat("dev"), take=True, blocked_by=ListEdit(add=("ENG-1",)))
        assert scene.woken() == [("lead", "followed")]
        await scene.set(by=seat("dev"), state="done")
        assert scene.woken() == [("dev", "unblocked")]

    in_scene(test)


def test_routes_coalescing_and_the_rate_limit_apply() -> None:
    async def test(scene) -> None:
        await scene.new(assignee="dev", labels=("bug",))
        assert scene.woken() == [("dev", "assigned"), ("ops", "route")]
        await scene.first.one("seat.pause", handle="dev")
        for number in range(4):
            await scene.comment(f"note {number}", wait_s=0)
        await asyncio.sleep(5)
        await scene.first.one("seat.resume", handle="dev")
        await asyncio.sleep(5)
        (turn,) = scene.turns
        assert [event.body[-6:] for event in turn.events] == ["note 0", "note 1", "note 2"]
        assert scene.skips == [("rate limit exceeded", ["dev"])]

    routes = "routes: [{event: tracker/item.created, to: ops, where: {label: bug}}]\n"
    in_scene(test, more=f"{routes}notification_rate_limit: 3\n")


def test_a_review_that_is_due_wakes_the_owner_once() -> None:
    async def test(scene) -> None:
        tomorrow = (scene.first.node.clock.now() + timedelta(days=1)).date()
        late = CreatePage(title="Runbook", owner="dev", review_by=tomorrow - timedelta(days=2))
        await scene.write(pages.create, late, seat("dev"))
        early = CreatePage(title="Policy", owner="dev", review_by=tomorrow + timedelta(days=1))
        await scene.write(pages.create, early, seat("dev"), wait_s=130)
        (turn,) = scene.turns
        assert turn.conversation.conversation_identity.startswith("pages:")
        assert (turn.events[0].subject, turn.work_item) == ("eng/Runbook", None)
        assert scene.woken() == [("dev", "review_due")]

    in_scene(test)


def test_a_person_is_told_of_what_addresses_them(monkeypatch) -> None:
    told = []

    async def run_command(self, company, payload):
        told.append((payload["to"][0]["handle"], payload["reason"], payload["conversation"]))
        return ""

    monkeypatch.setattr(Notifier, "_run_command", run_command)

    async def test(scene) -> None:
        await scene.new(by=seat("dev"), assignee="ada")
        await scene.set(priority="high")
        await scene.comment("@ada to myself", by=ADA)
        assert told == [("ada", "assigned", "tracker:ENG-1")]
        assert scene.skips == [("recipient is human", ["ada"])]

    in_scene(test, more="notify: {command: [echo]}\n")


@pytest.mark.certifies(121)
def test_a_webhook_cannot_pose_as_a_change() -> None:
    claimed = {
        "trigger_position": "CREWLET_TRACKER_LOG@1:999",
        "conversation_identity": "tracker:ENG-1",
        "source": "tracker",
    }

    async def test(scene) -> None:
        await scene.new(assignee="dev")
        node = scene.first.node
        assert from_insiders(scene.turns.pop().events, node.company)
        transport = httpx2.ASGITransport(app=make_app(node.edge))
        async with httpx2.AsyncClient(transport=transport, base_url="http://node") as client:
            for source in ("tracker", "pages"):
                assert (await client.post(f"/webhooks/{source}", json=claimed)).status_code == 404
        found = Notification(
            source="generic/tracker", event_type="e", verdict="nothing", body="b", metadata=claimed
        )
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Generic, "parse", lambda *_: [found])
            await node.edge.accept("generic/tracker", {}, b"{}", Trace.root())
            await asyncio.sleep(5)
        (turn,) = scene.turns
        assert (turn.events[0].trigger_position, turn.work_item) == (None, None)
        assert not from_insiders(turn.events, node.company)

    generic = "integrations: {generic: {tracker: {secret: '${SECRET}', header: X-Key}}}\n"
    in_scene(test, more=f"{generic}routes: [{{event: generic/tracker/*, to: ops}}]\n")


def test_a_route_needs_its_domain(tmp_path) -> None:
    path = tmp_path / "company.yaml"
    path.write_text(
        "name: T\nspace: eng\nroles: [{name: Dev}]\nroutes:\n"
        + "".join(
            f"  - {{event: {event}, to: dev}}\n" for event in ("tracker/*", "pages/page.edited")
        )
    )
    (warning,) = company_file(path).report.warnings
    assert "the file has no `project`" in str(warning)


def test_a_page_does_not_wake_the_agent_that_the_authors_token_is_named_after() -> None:
    async def test(scene) -> None:
        page = CreatePage(title="Runbook", body="@dev and @ops")
        await scene.write(pages.create, page, Author(name="dev", role=OPERATOR))
        assert scene.woken() == [("ops", "mentioned")]

    in_scene(test)
