"""A task's row, its dead letter and the listings agree: in a burst, after a kill, and in order."""

import asyncio

import pytest

from actors.consumer.leased_mailboxes import LeasedMailboxes
from actors.delivery import Dead, Mailbox, Requeue
from crewlet import topics
from crewlet.errors import StoreUnavailable
from crewlet.node.tasks import dead_letter_alarm as alarm
from crewlet.node.tasks.dead_letter_alarm import DeadLetterAlarm
from crewlet.node.tasks.listing import TaskList
from tests.node.tasks.fleet import BROKERS, play
from tests.node.tasks.test_lists import dead, ids, send

DAY_S = 24 * 3600


async def stored(fleet, count):
    async def has_all():
        return len(letters := await fleet.far.broker.dead_letters(99)) == count and letters

    return await fleet.until(has_all)


async def paused(fleet):
    await fleet.verb("seat.pause", handle="dev")

    async def is_held():
        return any(row["code"] == "paused" for row in await fleet.verb("why", handle="dev"))

    await fleet.until(is_held)


def slow_announcements(monkeypatch):
    """Return the event that lets them go on."""
    go, announce = asyncio.Event(), DeadLetterAlarm._announce

    async def late(self, letter):
        await go.wait()
        await announce(self, letter)

    monkeypatch.setattr(DeadLetterAlarm, "_announce", late)
    return go


async def cut_replay(fleet, monkeypatch, step):
    """Replay the one dead letter on a node that fails at this call of its broker."""

    async def cut(*args, **more):
        raise StoreUnavailable("killed")

    (letter,) = await stored(fleet, 1)
    real = getattr(fleet.far.broker, step)

    def unless_copy(*args, **more):
        is_hit = step != "publish" or more["message_id"].startswith("replay-")
        return (cut if is_hit else real)(*args, **more)

    with monkeypatch.context() as patch:
        patch.setattr(fleet.far.broker, step, unless_copy)
        with pytest.raises(Exception, match="killed"):
            await fleet.verb("dlq.replay", ids=[letter.id])
    return letter


@BROKERS
@pytest.mark.certifies(3150)
def test_a_stored_dead_letter_reads_failed_before_it_is_announced(broker, tmp_path, monkeypatch):
    slow_announcements(monkeypatch)

    async def test(fleet):
        await dead(fleet, "0")
        await asyncio.sleep(2 if fleet.is_virtual else 0)
        checks = {
            "a": lambda: fleet.far.status("dev", "a"),
            "b": lambda: fleet.far.cancel("dev", "b"),
        }
        for count, (id, read) in enumerate(checks.items(), 2):
            await send(fleet, "fail for good", id)
            await stored(fleet, count)
            await fleet.drained()
            assert (await read()).outcome == "dead_letter"
        await send(fleet, "fail for good", "c")
        await stored(fleet, 4)
        assert await ids(fleet, "failed") == "0abc"
        await send(fleet, "fail for good", "d")
        await stored(fleet, 5)
        assert (await fleet.far.retry("dev", "d")).note == ""

    play(test, broker, tmp_path)


@pytest.mark.certifies(3150)
def test_a_late_announcement_does_not_undo_a_replay(monkeypatch):
    go = slow_announcements(monkeypatch)

    async def test(fleet):
        await send(fleet, "fail for good", "ab")
        letters = await stored(fleet, 2)
        await asyncio.sleep(3)
        await paused(fleet)
        await fleet.verb("dlq.replay", ids=[one.id for one in letters])
        go.set()
        await asyncio.sleep(3)
        assert await ids(fleet, "waiting") == "ab"
        assert (await fleet.far.cancel("dev", "a")).outcome == "stopped"

    play(test, ids=("n1",))


@pytest.mark.certifies(3151)
@pytest.mark.parametrize("step", ["publish", "drop_dead_letter"])
@pytest.mark.parametrize("text", ["fail for good", "work, then fail for good"])
def test_a_replay_that_a_kill_has_cut_is_listed_and_finished(step, text, monkeypatch):
    async def test(fleet):
        fleet.go.set()
        await send(fleet, text, "a")
        await stored(fleet, 1)
        if text.startswith("work"):
            await paused(fleet)
        first = await cut_replay(fleet, monkeypatch, step)
        await asyncio.sleep(2)
        assert await ids(fleet) == "a"
        await fleet.restart(after_s=600)
        await asyncio.sleep(30)
        await fleet.verb("seat.resume", handle="dev")
        await asyncio.sleep(30)
        (letter,) = await fleet.far.broker.dead_letters(9)
        assert letter.id != first.id and fleet.starts["a"] == 2
        assert await ids(fleet, "failed") == "a"

    play(test, ids=("n1",))


@pytest.mark.certifies(3151)
def test_a_finished_task_does_not_run_again_for_the_letter_that_a_kill_has_left(monkeypatch):
    async def test(fleet):
        await send(fleet, "fail for good", "a")
        await stored(fleet, 1)
        monkeypatch.setattr(alarm, "finish_interrupted_replays", lambda *_: asyncio.sleep(0), False)
        monkeypatch.setattr("tests.node.tasks.fleet.Nak", lambda *_, **__: "mended")
        letter = await cut_replay(fleet, monkeypatch, "drop_dead_letter")
        await fleet.reaches("a", "done")
        await fleet.restart(after_s=9 * DAY_S)
        await asyncio.sleep(90)  # a sweep
        (row,) = await fleet.verb("dlq.replay", ids=[letter.id])
        await asyncio.sleep(10)
        assert "replayed before" in row["note"] and fleet.starts["a"] == 2

    play(test, ids=("n1",))


@pytest.mark.certifies(3150)
def test_a_message_that_comes_again_after_its_dead_letter_does_not_run(monkeypatch):
    settle = LeasedMailboxes.settle

    async def only_bury(self, verdicts):
        """As if the node were killed between the two writes."""
        monkeypatch.setattr(LeasedMailboxes, "settle", settle)
        ((delivery, verdict),) = verdicts
        await self._broker.dead_letter(delivery, verdict.reason)
        await settle(self, [(delivery, Requeue())])

    async def test(fleet):
        monkeypatch.setattr(LeasedMailboxes, "settle", only_bury)
        await send(fleet, "fail for good", "a")
        await stored(fleet, 1)
        await fleet.drained()
        assert fleet.starts["a"] == 1 and await ids(fleet, "failed") == "a"

    play(test, ids=("n1",))


@pytest.mark.certifies(3152)
@pytest.mark.parametrize("limit", [1, 2])
@pytest.mark.parametrize("is_paused", [True, False])
def test_a_listing_of_all_states_omits_no_task_while_its_failed_ones_are_retried(limit, is_paused):
    async def test(fleet):
        await dead(fleet, "fghi")
        if is_paused:
            await paused(fleet)
            await send(fleet, "x", "ab")
        await send(fleet, "x", "m", delay_s=3600)
        found = ""
        while page := await fleet.far.tasks("dev", limit=limit, after=found[-1:]):
            found += "".join(one.id for one in page)
            for one in page:
                await fleet.far.retry("dev", one.id)
        assert found == ("fghiabm" if is_paused else "fghim") == await ids(fleet)

    play(test, ids=("n1",))


@pytest.mark.certifies(3152)
def test_a_task_that_fails_while_a_page_is_read_is_on_it(monkeypatch):
    read = TaskList._failed_tasks

    async def test(fleet):
        async def then_fail(self):
            found = await read(self)
            fleet.go.set()
            await fleet.drained()
            return found

        await send(fleet, "work, then fail for good", "a")
        await fleet.tried("a")
        monkeypatch.setattr(TaskList, "_failed_tasks", then_fail)
        assert await ids(fleet) == "a"

    play(test, ids=("n1",))


@pytest.mark.certifies(3152)
def test_a_dead_letter_of_another_group_on_the_seats_topic_hides_no_failed_task():
    async def test(fleet):
        broker, audit = fleet.far.broker, Mailbox(topics.inbox("dev"), "audit")
        await broker.ensure(audit)
        reader = await broker.attach(audit, 0)
        for id, text in [("a", "fail for good"), ("o", "fine"), ("b", "fail for good")]:
            await fleet.far.send("dev", text, id=id)
            await asyncio.sleep(1)
            (copy,) = await broker.fetch(reader, 1, 1)
            await broker.settle([(copy, Dead("the audit broke"))])
        assert await ids(fleet, "failed") == "ab"

    play(test, ids=("n1",))


@pytest.mark.certifies(3152)
def test_dead_letters_of_other_seats_hide_no_failed_task():
    async def test(fleet):
        for handle, id in [("ops", "o"), ("dev", "a"), ("ops", "p"), ("dev", "b"), ("ops", "q")]:
            await fleet.far.send(handle, "fail for good", id=id)
            await asyncio.sleep(1)
        assert await ids(fleet, "failed") == "ab"

    play(test, ids=("n1",))


@BROKERS
@pytest.mark.certifies(3153)
def test_dead_letters_are_replayed_in_the_order_in_which_they_were_sent(broker, tmp_path):
    async def test(fleet):
        for id in "abc":
            await dead(fleet, id)
            await asyncio.sleep(0.01)
        await fleet.far.retry("dev", "a")  # so its letter is the newest
        await fleet.tried("a", 2)
        await stored(fleet, 3)
        await paused(fleet)
        listed = [row["id"] for row in await fleet.verb("dlq.list")]
        rows = await fleet.verb("dlq.replay", ids=["999", *listed])
        assert [row["replayed"] for row in rows] == [True, True, True, False]
        assert await ids(fleet, "waiting") == "abc"

    play(test, broker, tmp_path)
