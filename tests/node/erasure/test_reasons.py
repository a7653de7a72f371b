"""A handler's reason goes wherever the node has copied it, whatever the outcome."""

import asyncio

import pytest

from crewlet import Abandon, Defer, Misconfigured, Nak, Unavailable
from tests.node.callers.office import reply
from tests.node.erasure import desk as desks
from tests.node.erasure import traces
from tests.node.erasure.traces import MARK

pytestmark = pytest.mark.certifies(3375)

OUTCOMES = {
    "abandon": Abandon(MARK),
    "defer": Defer(MARK, 600),
    "nak": Nak(MARK, retry=False),
    "unavailable": Unavailable(MARK, 600),
    "misconfigured": Misconfigured(MARK, MARK),
}


@pytest.mark.parametrize("outcome", OUTCOMES)
def test_the_reason_of_each_outcome_goes(outcome, monkeypatch):
    async def work(turn):
        desks.desk.started.append("it")
        return OUTCOMES[outcome]

    monkeypatch.setattr(desks, "work", work)
    monkeypatch.setattr(desks, "COMPANY", desks.COMPANY + "dead_letters: {to: lead}\n")

    async def test(desk):
        desk.scripts["lead"] = [reply(f"I have looked at {MARK}.")]
        await desk.node.send("code", "Hello", conversation="ada", id="a")
        await desk.has_started("it")
        await asyncio.sleep(5)
        arguments = await traces.arguments_for(desk.node, desks.SEATS)
        assert await desk.traces(arguments) != ([], set())

        assert (await desk.node.erase("code", "ada", within_s=120)).state == "done"
        assert await desk.traces(arguments) == ([], set())

    desks.play(test)


def test_the_notice_of_a_dead_letter_goes_while_it_waits(monkeypatch):
    monkeypatch.setattr(desks, "COMPANY", desks.COMPANY + "dead_letters: {to: lead}\n")

    async def test(desk):
        await desk.verb("seat.pause", handle="lead")
        await desk.node.send("code", f"refuse {MARK}", conversation="ada", id="a")
        await desk.until(lambda: desk.verb("inbox.peek", handle="lead"))
        arguments = await traces.arguments_for(desk.node, desks.SEATS)

        assert (await desk.node.erase("code", "ada", within_s=120)).state == "done"
        await desk.verb("seat.resume", handle="lead")
        await asyncio.sleep(60)
        assert await desk.traces(arguments) == ([], set())

    desks.play(test)
