"""Cases for `ask` and `serve`: a request reaches every responder and is not stored.

The numbers of a case are the lines of tests/contract.md that it checks.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from crewlet.events import Event
from crewlet.testing.conformance.harness import SOON_S, now
from crewlet.testing.conformance.queue.bench import Bench
from crewlet.testing.conformance.queue.case import Table

CASES: Final = Table()


def _responder(text: str) -> Callable[[bytes], Awaitable[bytes]]:
    async def answer(question: bytes) -> bytes:
        return text.encode() + question

    return answer


@CASES.case(73)
async def a_question_reaches_everybody_who_serves_it(bench: Bench) -> None:
    """All responders of the question answer, also on the asking node. Others are not called."""
    one = await bench.queue()
    two = await bench.queue()
    name = bench.name()
    await one.serve(name, _responder("a"))
    await two.serve(name, _responder("b"))
    await two.serve(f"{name}-other", _responder("c"))
    for asker in (one, two):
        answers = await asker.ask(name, b"?", wanted=2, within_s=SOON_S)
        assert sorted(answers) == [b"a?", b"b?"]


@CASES.case(73)
async def fewer_answers_than_wanted_are_no_error(bench: Bench) -> None:
    """`ask` returns the replies that arrived by the deadline, and none without a responder."""
    queue = await bench.queue()
    name = bench.name()
    assert list(await queue.ask(name, b"?", wanted=3, within_s=0.2)) == []
    await queue.serve(name, _responder("a"))
    began = now()
    within_s = 0.4 + bench.slack_s
    assert list(await queue.ask(name, b"?", wanted=3, within_s=within_s)) == [b"a?"]
    assert -0.05 <= now() - began - within_s <= 0.1 + bench.slack_s


@CASES.case(73)
async def a_slow_answer_blocks_nobody(bench: Bench) -> None:
    """A slow reply delays neither another responder nor its own responder's next request."""
    one = await bench.queue()
    two = await bench.queue()
    name = bench.name()
    release = asyncio.Event()

    async def slow(question: bytes) -> bytes:
        if question == b"slow":
            await release.wait()
        return b"slow:" + question

    await one.serve(name, slow)
    first = asyncio.create_task(two.ask(name, b"slow", within_s=SOON_S))
    await bench.silence()
    assert not first.done()
    assert list(await two.ask(name, b"next", within_s=SOON_S)) == [b"slow:next"]
    await two.serve(name, _responder("quick"))
    assert list(await one.ask(name, b"slow", within_s=SOON_S)) == [b"quickslow"]
    release.set()
    assert list(await first) == [b"slow:slow"]


@CASES.case(73)
async def an_answer_that_fails_is_no_answer(bench: Bench) -> None:
    """The other replies still arrive, and the failed responder keeps serving."""
    queue = await bench.queue()
    name = bench.name()

    async def fail(question: bytes) -> bytes:
        if question == b"fail":
            raise RuntimeError("planted")
        return b"well"

    await queue.serve(name, fail)
    await queue.serve(name, _responder("a"))
    answers = await queue.ask(name, b"fail", wanted=2, within_s=0.4 + bench.slack_s)
    assert list(answers) == [b"afail"]
    assert len(await queue.ask(name, b"?", wanted=2, within_s=SOON_S)) == 2


@CASES.case(63, 73)
async def a_question_leaves_nothing_behind(bench: Bench) -> None:
    """A request creates no mailbox, calls no listener and reaches no later responder."""
    queue = await bench.queue()
    name = bench.name()
    heard: list[Event] = []
    queue.add_listener(lambda topic, said: heard.append(said))
    before = list(await queue.list(">"))
    assert list(await queue.ask(name, b"early", within_s=0.2)) == []
    asked: list[bytes] = []

    async def note(question: bytes) -> bytes:
        asked.append(question)
        return question

    await queue.serve(name, note)
    assert list(await queue.ask(name, b"?", within_s=SOON_S)) == [b"?"]
    names = {state.mailbox for state in await queue.list(">")}
    assert names == {state.mailbox for state in before}
    assert (asked, heard) == ([b"?"], [])


@CASES.case(73)
async def closing_waits_for_answers_under_way(bench: Bench) -> None:
    """Replies in progress arrive. Later requests are not answered."""
    one = await bench.queue()
    two = await bench.queue()
    name = bench.name()
    begun = asyncio.Event()
    release = asyncio.Event()

    async def slow(question: bytes) -> bytes:
        begun.set()
        await release.wait()
        return question

    serving = await one.serve(name, slow)
    asking = asyncio.create_task(two.ask(name, b"?", within_s=SOON_S))
    async with asyncio.timeout(SOON_S):
        await begun.wait()
    closing = asyncio.create_task(serving.close())
    await bench.silence()
    assert not closing.done()
    release.set()
    await closing
    assert list(await asking) == [b"?"]
    assert list(await two.ask(name, b"?", within_s=0.2)) == []
