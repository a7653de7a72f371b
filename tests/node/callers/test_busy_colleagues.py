"""A question to a colleague who has a backlog."""

import asyncio
from collections import Counter

import pytest

from crewlet import Ack
from crewlet.testing import Step
from tests.node.callers.office import COMPANY, Office, ask

PERSON = Step("ask_person", {"question": "May I?"})
ITEM_S = 1500


class BusyOffice(Office):
    """An item of `dev` or `qa` takes `item_s`. A seat without a script repeats what it has read."""

    def __init__(self, at_once=2, item_s=30, **scripts):
        company = COMPANY + "project: ENG\n"
        for seat in ("dev", "qa"):
            company = company.replace(f"name: {seat},", f"name: {seat}, max_concurrent: {at_once},")
        super().__init__(company, **scripts)
        self.item_s = item_s
        self.items_done = self.most_at_once = 0
        self.asked_after = []
        self.running = Counter()

    async def choose(self, asked):
        script = self.scripts.get(asked.seat)
        return script.pop(0) if script else asked.text[-600:]

    async def around(self, call, turn):
        seat = turn.seat.handle
        self.running[seat] += 1
        self.most_at_once = max(self.most_at_once, self.running[seat])
        try:
            if turn.events[0].type == "a2a_request":
                self.asked_after.append(self.items_done)
            if seat == "lead" or turn.events[0].source != "tracker":
                return await call(turn)
            await asyncio.sleep(self.item_s)
            self.items_done += 1
            await turn.work.update(turn.work_item.key, state="done")
            return Ack()
        finally:
            self.running[seat] -= 1

    async def file(self, *seats):
        for seat in seats:
            await self.verb("state.write", verb="work.new", args={"title": "Do", "assignee": seat})
        await asyncio.sleep(3)

    async def say_yes(self):
        await asyncio.sleep(5)
        for row in await self.verb("todo"):
            await self.verb("run.answer", handle=row["handle"], run_id=row["id"], text="yes")

    def last_read_by(self, seat):
        return [one.text for one in self.requests if one.seat == seat][-1]


@pytest.mark.certifies(1983)
@pytest.mark.parametrize(
    "dev",
    [["Costs 42"], [PERSON, ask("qa"), "Costs 42"], [ask("qa"), PERSON, ask("qa"), "Costs 42"]],
    ids=["at once", "person, colleague", "colleague, person, colleague"],
)
def test_a_chats_question_is_answered_before_the_first_item_ends(dev):
    async def story():
        await office.file(*["dev", "qa"] * 3)
        answer, _ = await asyncio.gather(office.request(conversation="c"), office.say_yes())
        assert "Costs 42" in answer
        assert office.items_done == 0

    office = BusyOffice(lead=[ask("dev")], dev=dev)
    office.play(story)


@pytest.mark.certifies(1983)
def test_an_items_question_leaves_the_place_to_chats():
    async def story():
        await office.file("dev", "lead")
        assert await office.node.request("dev", "Hello?", conversation="c") == "Hello."
        assert office.items_done == 0
        await asyncio.sleep(30)
        assert office.asked_after == [1]

    office = BusyOffice(lead=[ask("dev")], dev=["Hello."])
    office.play(story)


@pytest.mark.certifies(880, 1983)
def test_a_seat_with_one_place_runs_one_turn():
    async def story():
        await office.file("dev")
        assert "Costs 42" in await office.request(conversation="c")
        assert (office.asked_after, office.most_at_once) == ([1], 1)

    office = BusyOffice(at_once=1, lead=[ask("dev")], dev=["Costs 42"])
    office.play(story)


@pytest.mark.long
@pytest.mark.certifies(1984)
@pytest.mark.parametrize("first", [[], [PERSON]], ids=["question", "person's answer"])
def test_an_answer_comes_after_five_hours_of_items_and_a_restart(first):
    async def story():
        if first:
            await office.node.send("lead", "Price?")
            await asyncio.sleep(5)
        await office.file(*["dev"] * 12)
        await (office.say_yes() if first else office.node.send("lead", "Price?"))
        await asyncio.sleep(5.1 * ITEM_S)
        office.kill(office.node)
        await asyncio.sleep(600)
        await office.start()
        await asyncio.sleep(7.5 * ITEM_S)
        assert office.items_done >= 12
        assert "Costs 42" in office.last_read_by("lead")

    office = BusyOffice(item_s=ITEM_S, lead=[ask("dev")], dev=[*first, "Costs 42"])
    office.play(story)
