"""A sleep of 40 days on a real server, which ages as the node's clock does."""

import asyncio
from collections import Counter

import pytest

from crewlet import Node
from crewlet.company import parse_company
from crewlet.node.tasks import sweep
from tests.weeks.clock import SteppedClock, days, speed_up
from tests.weeks.story import START

pytestmark = [pytest.mark.long, pytest.mark.real, pytest.mark.timeout(900)]

COMPANY = "{name: Weeks, roles: [{name: desk}, {name: stock}]}"


@pytest.mark.certifies(3664)
def test_a_sleep_of_40_days_ends_once_with_all_that_came_before_it(tmp_path, monkeypatch):
    """The signal comes on the first day and is read after the sleep. The node restarts twice."""
    clock = SteppedClock(START)
    speed_up(monkeypatch, clock)
    monkeypatch.setattr(sweep, "POLL_S", 0.2)
    calls = Counter()

    async def handler(turn):
        if turn.seat.handle == "stock":
            calls["question"] += 1
            return "in stock"
        await turn.step("reserve", lambda key: calls.update(["reserve"]))
        answers = await turn.consult("check", {"stock": turn.text})
        await turn.sleep("warranty", days(40).total_seconds() + 3600)
        rating = await turn.wait("rating")
        await turn.step("survey", lambda key: calls.update([f"survey on day {day()}"]))
        return f"{turn.text}: {answers['stock']}, {rating}"

    def day():
        return (clock.now() - START).days

    async def reaches(node, holds):
        async with asyncio.timeout(60):
            while not holds(status := await node.status("desk", "a")):
                await asyncio.sleep(0.05)
        return status

    def sleeps(status):
        return [wait.name for wait in status.waits] == ["warranty"]

    async def main():
        node = Node(parse_company(COMPANY), turn=handler, data=tmp_path, clock=clock, web=False)
        async with node:
            await node.send("desk", "order 7", id="a", conversation="ada")
            await reaches(node, sleeps)
            assert not (await node.signal("desk", "a", "rating", 5)).note
            for number in range(1, 44):
                await clock.step_to(START + days(number))
                if number in (9, 33):
                    await node.stop()
                    await node.start()
                status = await reaches(node, sleeps if number <= 40 else lambda it: it.has_ended)
            assert status.answer == "order 7: in stock, 5"

    asyncio.run(main())
    assert calls == {"reserve": 1, "question": 1, "survey on day 41": 1}
