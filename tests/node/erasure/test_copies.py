"""What the node has handed to another conversation goes, and that conversation carries on."""

import asyncio
import itertools
import random

import pytest

from crewlet.agents.conversation.compaction import SUMMARY
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.features.knowledge.learning.episodes import EPISODES
from crewlet.node.erasure.row import ERASURES
from crewlet.testing import Step
from crewlet.turns.runs.state_machine import Origin, Process, Run
from tests.node.callers.office import ask, reply
from tests.node.erasure import traces
from tests.node.erasure.desk import SEATS, play
from tests.node.erasure.test_erase import WRITES, is_clean, stored
from tests.node.erasure.traces import MARK
from tests.node.tasks.fleet import BROKERS

pytestmark = pytest.mark.certifies(3375, 3378, 3956)

RECALL = Step("recall", {"query": "allergy"})
SEARCH = Step("page_search", {"query": "menu"})


async def has_episodes(desk, handle, count):
    async def has():
        return len(await EPISODES.rows(desk.node.broker.store, f"{handle}.")) >= count

    await desk.until(has)


async def ada_teaches(desk):
    """Leave an episode, a lesson for each turn, and one for a tool. A key has the marker too."""
    desk.scripts["lead"] = [
        Step("remember", {"key": f"{MARK}-diet", "text": f"Ada {MARK} eats no nuts."}),
        Step("remember", {"key": "search", "text": f"Look for {MARK}.", "tool": "page_search"}),
        reply(f"Noted, {MARK}."),
    ]
    await desk.node.request("lead", f"My allergy is {MARK}.", conversation="ada")
    await has_episodes(desk, "lead", 1)


async def bob_reads(desk, *more):
    desk.scripts["lead"] = [RECALL, SEARCH, Step("forget", {"key": "none"}), *more, reply("Hi.")]
    assert await desk.node.request("lead", "I am Bob.", conversation="bob") == "Hi."
    assert str(desk.requests[-1].messages).count(MARK) >= 6


async def log_of(desk, conversation="chat:bob", handle="lead"):
    reader = await logs_of(desk.node.parts.agents).reader(handle, conversation)
    turns = [turn.decoded() async for turn in reader.turns()]
    return [row for turn in reversed(turns) for row in turn]


def assert_only_copies_differ(before, after):
    assert [position for position, _ in before] == [position for position, _ in after]
    assert all(old == new or MARK in str(old) for old, new in zip(before, after, strict=True))
    assert MARK not in str(after)


async def bob_goes_on(desk):
    desk.requests.clear()
    desk.scripts["lead"] = [Step("read_more", {"result": "conversation", "start": 0}), reply("Bob")]
    assert await desk.node.request("lead", "Who am I?", conversation="bob") == "Bob"
    assert "I am Bob." in desk.requests[0].text
    assert MARK not in str([one.messages for one in desk.requests])


@BROKERS
def test_a_lesson_and_an_episode_go_from_the_conversation_that_has_read_them(broker, tmp_path):
    async def test(desk):
        node = desk.node
        await desk.verb("lesson.add", handle="lead", key="tone", text="Be brief.")
        await node.request("lead", "No allergy here.", conversation="carl")
        await ada_teaches(desk)
        await has_episodes(desk, "lead", 2)
        await bob_reads(desk)
        await node.request("lead", "Thanks.", conversation="bob")
        arguments = await traces.arguments_for(node, SEATS) | {"conversation": ["bob", "chat:bob"]}
        arguments["id"] = [id for id in arguments["id"] if MARK not in id]  # an error repeats it
        history = await node.history("lead", "bob")
        before = await log_of(desk)

        result = await node.erase("lead", "ada", within_s=120)
        assert await desk.traces(arguments) == ([], set())
        assert (result.state, result.kept) == ("done", ())
        assert await node.history("lead", "bob") == history
        assert_only_copies_differ(before, after := await log_of(desk))
        assert "- tone: Be brief." in str(after) and "No allergy here." in str(after)
        await bob_goes_on(desk)
        await asyncio.sleep(0 if desk.folder else 700)  # past each fold and sweep of the logs
        assert await stored(desk) == []
        for id in desk.nodes if desk.folder else ():
            assert traces.in_files(desk.folder / id) == []

    play(test, broker, tmp_path, ids=("n1", "n2"))


@pytest.mark.parametrize("source", ["lesson", "episode"])
def test_a_running_turn_that_has_read_it_ends_as_usual_and_the_erasure_waits(source):
    async def test(desk):
        async def later():
            desk.started.append("bob")
            await desk.go.wait()
            return reply("Hi.")

        if source == "lesson":
            await ada_teaches(desk)
        else:
            await desk.node.request("lead", f"My allergy is {MARK}.", conversation="ada")
            await has_episodes(desk, "lead", 1)
        desk.scripts["lead"] = [RECALL, later]
        bob = asyncio.create_task(desk.node.request("lead", "I am Bob.", conversation="bob"))
        await desk.has_started("bob")
        assert (await desk.node.erase("lead", "ada", within_s=10)).state == "running"
        desk.go.set()
        assert await bob == "Hi."
        await bob_goes_on(desk)
        await asyncio.sleep(700)
        assert await stored(desk) == []

    play(test, ids=("n1", "n2"))


def test_a_running_turn_that_has_not_read_it_delays_nothing():
    async def test(desk):
        async def later():
            desk.started.append("bob")
            await desk.go.wait()
            return RECALL

        await desk.node.request("lead", f"My allergy is {MARK}.", conversation="ada")
        await has_episodes(desk, "lead", 1)
        desk.scripts["lead"] = [later, reply("Hi.")]
        bob = asyncio.create_task(desk.node.request("lead", "I am Bob.", conversation="bob"))
        await desk.has_started("bob")
        assert (await desk.node.erase("lead", "ada", within_s=10)).state == "done"
        desk.go.set()
        assert await bob == "Hi." and await stored(desk) == []

    play(test)


def test_an_episode_is_not_recalled_while_its_erasure_runs():
    async def test(desk):
        node = desk.node
        desk.scripts["lead"] = [ask("code", f"linger allergy {MARK}")]
        await node.send("lead", f"My allergy is {MARK}.", conversation="ada")
        await desk.has_started(f"linger allergy {MARK}")
        await has_episodes(desk, "lead", 1)
        assert (await node.erase("lead", "ada", within_s=3)).state == "running"
        desk.requests.clear()
        desk.scripts["lead"] = [RECALL, reply("Hi.")]
        assert await node.request("lead", "I am Bob.", conversation="bob") == "Hi."
        assert MARK not in str([one.messages for one in desk.requests])

    play(test)


@pytest.mark.parametrize("waited_s", [1, pytest.param(3600, marks=pytest.mark.slow)])
def test_a_suspended_turn_goes_on_without_the_copies(waited_s):
    async def test(desk):
        await ada_teaches(desk)
        desk.scripts["lead"] = [RECALL, Step("ask_person", {"question": "Refund?"}), reply("Hi.")]
        await desk.node.send("lead", "I am Bob.", conversation="bob", id="b")
        (run,) = await desk.until(lambda: desk.verb("run.ls"))
        await asyncio.sleep(waited_s)
        assert (await desk.node.erase("lead", "ada")).state == "done"
        assert await stored(desk) == []
        desk.requests.clear()
        await desk.verb("run.answer", handle="lead", run_id=run["run_id"], text="Yes, pay.")
        await desk.reaches("lead", "b", "done")
        (request,) = desk.requests
        assert "Yes, pay." in str(request.messages) and MARK not in str(request.messages)
        await asyncio.sleep(700)
        assert await stored(desk) == []

    play(test)


def test_a_copy_goes_although_its_episode_was_pruned_and_was_a_colleagues():
    async def test(desk):
        store = desk.node.broker.store
        desk.scripts = {"lead": [ask("dev", f"allergy {MARK}"), reply("So.")]}
        await desk.node.request("lead", f"My allergy is {MARK}.", conversation="ada")
        await has_episodes(desk, "dev", 1)
        (old,) = await EPISODES.rows(store, "dev.")
        desk.scripts["dev"] = [RECALL, reply("Hi.")]
        await desk.node.request("dev", "I am Bob.", conversation="bob")
        assert MARK in str(await log_of(desk, handle="dev"))
        await EPISODES.discard(store, old.key, old.revision)
        await desk.node.erase("lead", "ada")
        assert await stored(desk) == []

    play(test)


def test_the_key_of_a_lesson_goes_from_events_although_its_own_have_expired():
    async def test(desk):
        await ada_teaches(desk)
        await desk.nodes.pop("n1").stop()
        await asyncio.sleep(45 * 86_400)
        node = await desk.start("n1")
        await node.request("lead", "I am Bob.", conversation="bob")
        await node.erase("lead", "ada")
        assert await stored(desk) == []

    play(test)


def test_a_compacted_log_keeps_no_copy_and_no_lesson_is_given_to_the_summary():
    async def test(desk):
        async def repeats_its_input():
            return desk.requests[-1].text[:3000]

        await ada_teaches(desk)
        desk.scripts[""] = [repeats_its_input] * 9
        pages = [Step("work_list", {"pad": f"{number} " * 25_000}) for number in range(8)]
        desk.scripts["lead"] = [*pages, reply("Hi.")]
        await desk.node.request("lead", "I am Bob.", conversation="bob")
        assert SUMMARY in str(await log_of(desk))
        assert all(MARK not in one.text for one in desk.requests if not one.seat)
        await desk.node.erase("lead", "ada")
        assert await stored(desk) == []
        await bob_goes_on(desk)

    play(test)


@pytest.mark.parametrize("seed", range(3))
def test_two_erasures_at_once_bring_back_neither_log(seed):
    async def test(desk):
        await ada_teaches(desk)
        desk.scripts["lead"] = [Step("remember", {"key": "b", "text": f"Bob {MARK}."}), RECALL]
        await desk.node.request("lead", f"allergy {MARK}", conversation="bob")
        for name in ("ada", "carl"):
            await desk.node.request("lead", f"I am {name}.", conversation=name)
        before = await log_of(desk, "chat:carl")
        one, other = desk.nodes.values()
        results = await asyncio.gather(one.erase("lead", "ada"), other.erase("lead", "bob"))
        assert [result.state for result in results] == ["done", "done"]
        assert await stored(desk) == await log_of(desk) == await log_of(desk, "chat:ada") == []
        assert_only_copies_differ(before, await log_of(desk, "chat:carl"))

    play(test, ids=("n1", "n2"), seed=seed)


def noise(seed):
    """A text that stays above one value's size when it is compressed."""
    return random.Random(seed).randbytes(300_000).hex()


@BROKERS
def test_the_pieces_of_very_long_turns_go_and_those_of_others_stay_whole(broker, tmp_path):
    async def test(desk):
        node = desk.node
        logs = logs_of(node.parts.agents)

        async def long_turn(name, *steps):
            desk.scripts["lead"] = [*steps, Step("reply", {"text": "Hi.", "pad": noise(name)})]
            await node.request("lead", f"I am {name}.", conversation=name)
            await (await logs.reader("lead", f"chat:{name}")).read_and_pack()
            return await traces.pieces(node.broker.store, "lead")

        carls = await long_turn("carl")
        await ada_teaches(desk)
        await long_turn("ada")
        assert len(await long_turn("bob", RECALL)) > len(carls) > 0
        before = await log_of(desk, "chat:carl"), await log_of(desk)
        old = set(await traces.pieces(node.broker.store, "lead")) - set(carls)
        assert (await node.erase("lead", "ada", within_s=120)).kept == ()
        assert old.isdisjoint(await traces.pieces(node.broker.store, "lead"))
        assert await log_of(desk, "chat:carl") == before[0]
        assert_only_copies_differ(before[1], await log_of(desk))
        assert await stored(desk) == []

    play(test, broker, tmp_path)


def killed_at(number, monkeypatch):
    """Kill the node that erases, after that many of its writes. Return whether it got so far."""
    left = None

    def counted(write):
        async def call(*args, **more):
            nonlocal left
            result = await write(*args, **more)
            if left is not None and (left := left - 1) == 0:
                victim.broker.crash()
                victim.failed = True  # so that the stop does not drain
            return result

        return call

    async def test(desk):
        nonlocal left, victim
        await ada_teaches(desk)
        await bob_reads(desk)
        for text in ("Thanks.", "Bye."):
            await desk.node.request("lead", text, conversation="bob")
        before = await log_of(desk)
        victim = desk.node
        left = number
        erasing = asyncio.create_task(victim.erase("lead", "ada"))
        await asyncio.wait([erasing], timeout=20)
        if left > 0:
            return
        erasing.cancel()
        await asyncio.gather(erasing, desk.nodes.pop("n1").stop(), return_exceptions=True)
        node = await desk.start("n2")
        if not await node.broker.store.list(ERASURES, "of."):  # the caller got no result
            await node.erase("lead", "ada", within_s=300)
        await node.send("lead", "Back again.", conversation="bob", id="back")
        await desk.reaches("lead", "back", "done")
        await desk.until(lambda: is_clean(desk))
        after = await log_of(desk)
        assert_only_copies_differ(before, after[: len(before)])
        assert "Back again." in str(after[len(before) :])

    victim = None
    with monkeypatch.context() as patch:
        for kind, names in WRITES.items():
            for name in names:
                patch.setattr(kind, name, counted(getattr(kind, name)))
        play(test)
    return left <= 0


@pytest.mark.parametrize("every", [7, pytest.param(1, marks=pytest.mark.long)])
@pytest.mark.certifies(3382)
def test_the_other_log_outlasts_a_kill_at_each_write(every, monkeypatch):
    numbers = itertools.count(every, every)
    assert next(one for one in numbers if not killed_at(one, monkeypatch)) > 20


def test_a_node_that_had_the_seat_during_a_programs_run_delays_no_erasure(monkeypatch):
    async def test(desk):
        await ada_teaches(desk)
        (former,) = (one for id, one in desk.nodes.items() if id != one.fleet.owner_of("lead"))
        now = former.clock.now()
        run = Run(
            handle="lead",
            run_id="ended-elsewhere",
            origin=Origin(turn_id="turn-1", conversation_identity="chat:bob"),
            opened_at=now,
            process=Process(program="claude", deadline=now),
        )
        monkeypatch.setattr(former.runs, "of", lambda handle: [run] * (handle == "lead"))
        assert (await desk.node.erase("lead", "ada", within_s=60)).state == "done"

    play(test, ids=("n1", "n2"))
