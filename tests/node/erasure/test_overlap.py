"""An erasure holds only what it erases or writes again, and erasures share their work."""

import asyncio

import pytest

from crewlet.agents.conversation.memory import handover
from crewlet.agents.conversation.transcripts.transcript import Transcript
from crewlet.broker.memory.client import MemoryClient
from crewlet.features.knowledge.learning import episodes, in_turn
from crewlet.node.erasure.leader import Leader
from crewlet.node.erasure.shared import TurnEraser
from crewlet.testing import Step
from tests.node.callers.office import reply
from tests.node.erasure import desk as desks
from tests.node.erasure.desk import play
from tests.node.erasure.test_copies import ada_teaches, bob_reads, log_of
from tests.node.erasure.test_erase import stored
from tests.node.erasure.traces import MARK


@pytest.fixture
def until_go(monkeypatch):
    """An erasure finds all, and then deletes nothing until `desk.go`."""
    erase = Leader._erase

    async def later(*args):
        await desks.desk.go.wait()
        await erase(*args)

    monkeypatch.setattr(Leader, "_erase", later)


@pytest.mark.parametrize("gap_s", [0, 0.3, 0.7])
@pytest.mark.certifies(3952, 3953)
def test_a_held_conversation_lets_others_pass_and_keeps_its_order(gap_s, until_go):
    async def test(desk):
        node = desk.node
        await node.request("code", f"plain {MARK}", conversation="ada")
        assert (await node.erase("code", "ada", within_s=2)).state == "running"
        for number in range(12):
            await node.send("code", f"plain {number}", conversation="ada", id=str(number))
            await asyncio.sleep(gap_s)
            if number == 5:
                await node.request("code", "bob", conversation="bob", timeout_s=0.1)
                await asyncio.sleep(40)  # far more looks than the seat has attempts
                reason, *_ = await desk.verb("why", handle="code")
                assert reason["code"] == "erasure" and "the erasure of ada" in reason["text"]
                waiting = await node.tasks("code", state="waiting")
                assert {one.waits_for for one in waiting} == {"code waits for the erasure of ada"}
                desk.go.set()
        await desk.reaches("code", "11", "done")
        assert desk.started[1:] == ["bob", *(f"plain {number}" for number in range(12))]
        assert await stored(desk) == []

    play(test)


@pytest.mark.certifies(3952)
def test_a_new_conversation_is_answered_without_the_lesson_while_a_reader_waits(until_go):
    async def test(desk):
        node = desk.node
        await ada_teaches(desk)
        await bob_reads(desk)
        assert (await node.erase("lead", "ada", within_s=5)).state == "running"
        await node.send("lead", "Again.", conversation="bob", id="again")
        desk.requests.clear()
        desk.scripts["lead"] = [Step("forget", {"key": "none"}), reply("Hi.")]
        assert await node.request("lead", "I am Carl.", conversation="carl", timeout_s=1) == "Hi."
        assert MARK not in str([one.messages for one in desk.requests])
        assert (await node.status("lead", "again")).state == "waiting"
        desk.go.set()
        await desk.reaches("lead", "again", "done")
        assert await stored(desk) == []

    play(test, ids=("n1", "n2"))


@pytest.mark.certifies(3952)
def test_a_held_conversation_keeps_its_order_when_its_seat_moves(until_go):
    async def test(desk):
        node = desk.node
        await node.request("code", f"plain {MARK}", conversation="ada")
        assert (await node.erase("code", "ada", within_s=2)).state == "running"
        for number in range(8):
            await node.send("code", f"plain {number}", conversation="ada", id=str(number))
            await asyncio.sleep(0.3)
            if number == 3:
                (other,) = desk.nodes.keys() - {node.fleet.owner_of("code")}
                await desk.verb("seat.move", handle="code", node=other)
                await node.request("code", "bob", conversation="bob", timeout_s=10)
                assert node.fleet.owner_of("code") == other
                desk.go.set()
        await desk.reaches("code", "7", "done")
        assert desk.started[1:] == ["bob", *(f"plain {number}" for number in range(8))]

    play(test, ids=("n1", "n2"))


@pytest.fixture
def pull_continues_bob(monkeypatch):
    """The log of `pull` begins with that of `bob`, as a pull request's with that of its issue."""

    async def maker(logs, turn, conversation):
        return "chat:bob" if conversation == "chat:pull" else ""

    monkeypatch.setattr(handover, "maker_of_branch", maker)
    monkeypatch.setattr(handover, "_have_same_readers", lambda one, other: bool(one))


@pytest.mark.certifies(4322)
def test_a_log_that_is_written_again_is_handed_over_only_afterwards(until_go, pull_continues_bob):
    async def test(desk):
        node = desk.node
        await ada_teaches(desk)
        await bob_reads(desk)
        assert (await node.erase("lead", "ada", within_s=5)).state == "running"
        desk.requests.clear()
        await node.send("lead", "Review.", conversation="pull", id="review")
        for wait_s in (0.1, 30, 300):  # far more looks than the seat has attempts
            await asyncio.sleep(wait_s)
            await node.request("lead", "I am Carl.", conversation="carl", timeout_s=1)
        (waiting,) = await node.tasks("lead", state="waiting")
        assert waiting.waits_for == "lead waits for the erasure of ada"
        desk.go.set()
        await desk.reaches("lead", "review", "done")
        assert "I am Bob." in desk.requests[-1].text
        assert MARK not in str([one.messages for one in desk.requests])
        assert await stored(desk) == []

    play(test)


@pytest.mark.certifies(4322)
def test_a_log_that_was_handed_over_loses_its_copies_once_its_turn_has_ended(pull_continues_bob):
    async def test(desk):
        async def later():
            desk.started.append("pull")
            await desk.go.wait()
            return reply("Fine.")

        node = desk.node
        await ada_teaches(desk)
        await bob_reads(desk)
        desk.scripts["lead"] = [later]
        await node.send("lead", "Review.", conversation="pull", id="review")
        await desk.has_started("pull")
        assert "I am Bob." in desk.requests[-1].text
        assert (await node.erase("lead", "ada", within_s=10)).state == "running"
        desk.go.set()
        await desk.reaches("lead", "review", "done")
        assert (await node.erase("lead", "ada")).state == "done"
        assert await stored(desk) == []

    play(test)


@pytest.mark.certifies(3954)
def test_erasures_at_once_read_the_events_and_write_each_log_once(monkeypatch):
    events_after, rewrite = MemoryClient.events_after, Transcript.rewrite
    read, rewritten = [], []

    async def counted_events(self, position):
        async for page in events_after(self, position):
            read.extend(position for position, _ in page)
            yield page

    async def counted_rewrite(self, edit):
        rewritten.append(self.key)
        await rewrite(self, edit)

    async def test(desk):
        node = desk.node
        names = [f"ada-{number}" for number in range(6)]
        for name in names:
            desk.scripts["lead"] = [Step("remember", {"key": name, "text": f"{name} {MARK}"})]
            await node.request("lead", MARK, conversation=name)
        for name in ("bob", "carl"):
            await node.request("lead", "Hi.", conversation=name)
        results = await asyncio.gather(*(node.erase("lead", name) for name in names))
        assert {one.state for one in results} == {"done"} and await stored(desk) == []
        assert len(rewritten) == 2 and len(read) <= 2 * len(set(read))

    monkeypatch.setattr(MemoryClient, "events_after", counted_events)
    monkeypatch.setattr(Transcript, "rewrite", counted_rewrite)
    play(test)


@pytest.mark.certifies(3954)
def test_an_erasure_that_keeps_failing_stops_no_other(monkeypatch):
    erase = TurnEraser.erase

    async def fails_for_ada(self, scope):
        if scope.conversation == "chat:ada":
            raise OSError("a damaged row")
        await erase(self, scope)

    async def test(desk):
        for name in ("ada", "bob"):
            await desk.node.request("code", "plain", conversation=name)
        results = await asyncio.gather(*(desk.node.erase("code", one) for one in ("ada", "bob")))
        assert [one.state for one in results] == ["running", "done"]

    monkeypatch.setattr(TurnEraser, "erase", fails_for_ada)
    play(test)


@pytest.mark.certifies(3956)
def test_a_copy_is_found_in_any_wording_and_no_model_or_person_sees_its_id(monkeypatch):
    async def test(desk):
        await ada_teaches(desk)
        await bob_reads(desk)
        assert "<lesson:" in str(await log_of(desk)) and "<episode:" in str(await log_of(desk))
        shown = await desk.verb("seat.log", handle="lead", conversation="chat:bob")
        seen = str([shown, *(one.messages for one in desk.requests)])
        assert "<lesson:" not in seen and "<episode:" not in seen
        assert (await desk.node.erase("lead", "ada")).state == "done"
        assert await stored(desk) == []

    monkeypatch.setattr(in_turn, "OWN_HEADING", "Merke:")
    monkeypatch.setattr(episodes, "described", lambda one: f"{one.input} {one.answer}")
    play(test)
