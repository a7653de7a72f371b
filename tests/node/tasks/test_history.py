"""`history` gives what a conversation has asked, and what became of it."""

import asyncio
from datetime import timedelta

import pytest

from crewlet import Nak
from crewlet.errors import NodeRefused
from crewlet.node.tasks import history
from tests.node.callers.office import Office, ask, reply
from tests.node.tasks.fleet import BROKERS, play
from tests.turns.durable import shop as shops


def skip(node, days):
    """The node goes on, because its events are in memory."""
    node.clock._epoch += timedelta(days=days)


def told(page):
    return [(one.text, one.state, one.outcome, one.answer) for one in page.exchanges]


async def all_pages(node, limit, conversation="ada"):
    pages = [await node.history("dev", conversation, limit)]
    while pages[-1].before:
        pages.append(await node.history("dev", conversation, limit, pages[-1].before))
    return pages


@BROKERS
@pytest.mark.certifies(3342)
def test_pages_have_each_task_once_with_its_answer_and_no_other_conversation(broker, tmp_path):
    async def test(fleet):
        for number in range(7):
            node = fleet.near if number % 2 else fleet.far
            id = f"id {number}" if number % 3 else None
            await node.request("dev", f"q{number}", conversation="ada", sender="Ada", id=id)
            await node.request("dev", "of another", conversation="bob")
            await node.request("ops", "to another", conversation="ada")
            await asyncio.sleep(1 if fleet.is_virtual else 0)
        pages = await all_pages(fleet.far, 3)
        assert [[one.answer for one in page.exchanges] for page in pages] == [
            ["Q4", "Q5", "Q6"],
            ["Q1", "Q2", "Q3"],
            ["Q0"],
        ]
        assert all(page.complete for page in pages)
        first = pages[0].exchanges[0]
        assert (first.id, first.sender, first.text, first.state) == ("id 4", "Ada", "q4", "done")
        assert (await fleet.near.history("dev", "nobody")).exchanges == ()

    play(test, broker, tmp_path)


@pytest.mark.parametrize("named", [True, False])
@pytest.mark.certifies(3343)
def test_a_failed_or_waiting_task_shows_as_such_also_weeks_later(named):
    async def test(fleet):
        async def send(text):
            await fleet.far.send("dev", text, conversation="ada", id=text if named else None)
            await asyncio.sleep(60)

        for text in ("fail once", "fail for good", "give up", "run", "behind the run"):
            await send(text)
        expected = [
            ("fail once", "done", "ack", "FAIL ONCE"),
            ("fail for good", "failed", "dead_letter", None),
            ("give up", "failed", "abandon", None),
            ("run", "running", "", None),
            ("behind the run", "waiting", "", None),
        ]
        page = await fleet.far.history("dev", "ada")
        assert told(page) == expected
        assert "it broke" in page.exchanges[1].reason
        await fleet.far.runs.completed("dev", "run-1", "built")
        await fleet.drained()
        expected[3:] = [
            ("run", "done", "ack", "BUILT"),
            ("behind the run", "done", "ack", "BEHIND THE RUN"),
        ]
        if named:
            await fleet.verb("seat.hold", handle="dev", reason="test")
            await send("cancel me")
            await fleet.far.cancel("dev", "cancel me")
            await fleet.verb("seat.release", handle="dev", reason="test")
            expected.append(("cancel me", "failed", "stopped", None))
        await fleet.drained()
        for _ in range(2):
            pages = await all_pages(fleet.far, 1)
            assert [one for page in reversed(pages) for one in told(page)] == expected
            skip(fleet.far, days=10)
            await asyncio.sleep(70)

    play(test, ids=("n1",))


def test_a_retried_dead_letter_and_an_id_that_is_used_again_get_their_own_answers():
    async def handler(shop, turn):
        return f"turn {len(shop.turns)}" if shop.go.is_set() else Nak("no", retry=False)

    async def test(shop):
        await shop.far.send("dev", "first", conversation="ada", id="a")
        await shop.reaches("a", "failed")
        shop.go.set()
        await shop.far.retry("dev", "a")
        await shop.reaches("a", "done")
        await asyncio.sleep(600)
        skip(shop.far, days=8)
        await shop.far.request("dev", "second", conversation="ada", id="a")
        expected = [("first", "done", "ack", "turn 2"), ("second", "done", "ack", "turn 3")]
        assert told(await shop.far.history("dev", "ada")) == expected
        assert [told(page)[0] for page in await all_pages(shop.far, 1)] == expected[::-1]

    shops.play(handler, test)


def test_a_task_that_answers_a_question_is_done():
    async def test(fleet):
        await fleet.far.send("dev", "run", conversation="ada")
        await asyncio.sleep(5)
        await fleet.far.runs.asks("dev", "run-1", "Which one?")
        await asyncio.sleep(5)
        await fleet.far.send("dev", "the blue one", conversation="ada")
        await asyncio.sleep(5)
        await fleet.far.runs.take("dev", "run-1")
        assert told(await fleet.far.history("dev", "ada"))[1] == ("the blue one", "done", "ack", "")

    play(test, ids=("n1",))


def test_a_page_of_long_texts_ends_early(monkeypatch):
    monkeypatch.setattr(history, "MAX_CHARS", 50)

    async def test(fleet):
        for letter in "abc":
            await fleet.far.request("dev", letter * 10, conversation="ada")
            await asyncio.sleep(1)
        pages = await all_pages(fleet.far, 50)
        assert [[one.text[0] for one in page.exchanges] for page in pages] == [["b", "c"], ["a"]]

    play(test, ids=("n1",))


@pytest.mark.certifies(3344)
def test_a_page_says_that_a_node_is_missing():
    async def test(fleet):
        await fleet.far.request("dev", "hello", conversation="ada")
        assert (await fleet.near.history("dev", "ada")).complete
        near = fleet.near
        await fleet.far.stop()
        await asyncio.sleep(5)
        assert not (await near.history("dev", "ada")).complete

    play(test)


@pytest.mark.certifies(3345)
def test_wrong_arguments_are_refused_with_the_rule():
    async def test(fleet):
        for args, rule in [
            (("qa", "ada"), "not a seat of this company; agent seats: dev"),
            (("boss", "ada"), "a human seat"),
            (("dev", ""), "a conversation's name"),
            (("dev", "a b"), "a conversation's name"),
            (("dev", None), "a conversation's name"),
            (("dev", "ada", 0), "from 1 to 200"),
            (("dev", "ada", 201), "from 1 to 200"),
            (("dev", "ada", 50, "nonsense"), "of the previous page"),
            (("dev", "ada", 50, 7), "of the previous page"),
        ]:
            with pytest.raises(NodeRefused, match=rule):
                await fleet.far.history(*args)

    play(test, ids=("n1",))


@pytest.mark.certifies(3342)
def test_an_agent_that_asks_a_colleague_has_the_answer_that_its_caller_got():
    office = Office(lead=[ask("dev"), reply("It is 7 USD.")], dev=[reply("7 USD")])

    async def story():
        await office.verb("seat.pause", handle="dev")
        caller = asyncio.create_task(office.request(conversation="c"))
        await asyncio.sleep(5)
        (waiting,) = (await office.node.history("lead", "c")).exchanges
        assert (waiting.state, waiting.answer) == ("running", None)
        await office.verb("seat.resume", handle="dev")
        answer = await caller
        (done,) = (await office.node.history("lead", "c")).exchanges
        assert (done.state, done.answer) == ("done", answer) == ("done", "It is 7 USD.")

    office.play(story)
