"""Which branches of colleagues go back to a cancelled task, and what it costs to find out."""

import asyncio
from contextlib import suppress

import pytest

from crewlet.events.ids import named_id
from crewlet.features.delegation.a2a.store import ChannelStore
from crewlet.features.landing.checks.machine.landing import Landing, LastTurn, Work
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.turns.context import log_of_event
from crewlet.turns.inquiries.rules import reply_id, request_id
from tests.node.tasks import fleet as fleets
from tests.node.tasks.fleet import play

pytestmark = [pytest.mark.slow, pytest.mark.certifies(2104)]

CANCELLED = "It was done for a task of dev that was cancelled, so a person decides."


@pytest.fixture(autouse=True)
def handlers(monkeypatch):
    """Dev asks Ops and then works until it is let go. Ops asks back, and so has a reply too."""

    async def handle(fleet, turn):
        if turn.events[0].type == "a2a_request" and turn.seat.handle == "ops":
            await turn.ask("dev", "Help me.")
        elif turn.task_ids:
            await turn.ask("ops", "Do it.")
            with suppress(TimeoutError):
                async with asyncio.timeout(20):
                    await turn.stopping()
                    await fleet.go.wait()
            turn.checkpoint()
        return "Done."

    monkeypatch.setattr(fleets.Fleet, "_turn", handle)


async def doubt(fleet, conversation):
    work = Work(seat="ops", branch="b")
    row = Landing(repo="shop", work=work, last_turn=LastTurn(conversation=conversation))
    return await HoldFinder(fleet.far.parts._host(), "ops", exact=True).why_needs_person(row)


async def doubts(fleet):
    """Return those about the branches of each question and of each reply."""
    channels = [one.channel.id for one in await ChannelStore(fleet.far.broker.store).all()]
    assert len(channels) == 2
    messages = [*map(request_id, channels), *map(reply_id, channels)]
    return {await doubt(fleet, log_of_event(id)) for id in messages}


async def send(fleet):
    await fleet.far.send("dev", "Have it done.", id="a")
    await asyncio.sleep(5)


def test_a_cancel_counts_through_python_handlers_but_not_for_a_new_task_with_its_id():
    async def test(fleet):
        fleet.go.set()
        await send(fleet)
        await fleet.far.cancel("dev", "a")
        await asyncio.sleep(60)
        assert await doubts(fleet) == {CANCELLED}
        await fleet.restart(after_s=8 * 86_400)
        await asyncio.sleep(1000)  # until the old channels are swept
        await send(fleet)
        await asyncio.sleep(60)
        assert (await fleet.far.status("dev", "a")).state == "done"
        assert await doubts(fleet) == {""}

    play(test, ids=("n1",))


def test_a_cancel_counts_while_the_askers_turn_still_runs():
    async def test(fleet):
        await send(fleet)
        await fleet.far.cancel("dev", "a")
        assert (await fleet.far.status("dev", "a")).state == "running"
        assert await doubts(fleet) == {CANCELLED}

    play(test, ids=("n1",))


def test_only_a_colleagues_branch_costs_a_list_of_channels(monkeypatch):
    async def test(fleet):
        await send(fleet)
        await asyncio.sleep(60)
        stored = await ChannelStore(fleet.far.broker.store).all()
        (deepest,) = [one.channel for one in stored if one.channel.depth == 2]
        lists = []

        async def listed(self):
            lists.append(self)
            return stored

        monkeypatch.setattr(ChannelStore, "all", listed)
        for conversation in ("tracker:ENG-1", "chat:c", log_of_event(named_id("dev", "a"))):
            assert await doubt(fleet, conversation) == ""
        assert len(lists) == 0
        assert await doubt(fleet, log_of_event(request_id(deepest.id))) == ""
        assert len(lists) == 1

    play(test, ids=("n1",))
