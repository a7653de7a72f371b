"""A landing's row, effects and lander on a whole node, in virtual time and without git."""

from asyncio import sleep
from functools import partial

import pytest
from msgspec.structs import replace

from actors.admin import Refused
from actors.fleet.lease import Fenced
from actors.system import run_virtual
from crewlet.broker.memory import MemoryBroker
from crewlet.errors import StoreUnavailable
from crewlet.features.landing.checks.consent import outdated
from crewlet.features.landing.checks.consent.hints import has_other_requests
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import NEVER, Item
from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.checks.people import requests
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.outbound.poster import Poster, Receipt
from crewlet.features.supervision.report import reader
from tests.features.landing.checks.exploration import ITEM, SOURCE, START, answered, finding, work
from tests.features.supervision.board.team import COMPANY, in_team
from tests.features.work.wakes.scene import ADA, seat

WORKSPACE = "{repo: app, check: t, merge: ask, sandbox: off}"
SHOP = COMPANY.replace("{name: Dev}", f"{{name: Dev, workspace: {WORKSPACE}}}")
ON_ITEM = replace(SOURCE, origin=replace(SOURCE.origin, conversation_identity="tracker:ENG-1"))
DAY_S = 24 * 3600


def controller_of(team):
    return team.first.node.parts.features.get(LandingControllers).latest("dev")


async def offer(team, source=ON_ITEM):
    """The seat is paused, so nothing here can rest on a turn."""
    await team.first.ask("seat.pause", handle="dev")
    await team.new(by=seat("dev"), assignee="dev")
    controller = controller_of(team)
    read = await HoldFinder(controller.host, "dev", exact=True).position_at(
        "ENG-1", controller.host.clock.now()
    )
    item = Item("ENG-1", (await team.item()).id, "done", read)
    await controller.apply(START, inputs.Pushed(work("1")))
    await controller.apply(START, replace(answered(), last_turn=source, items=(item,)))
    return await controller.apply(START, inputs.Passed(finding("passed", "1"), "ask", in_turn=True))


async def say(team, landing, text):
    await team.first.ask("run.answer", handle="dev", run_id=landing.request, text=text)


async def state(team):
    (branch,) = await team.first.ask("workspace.branches", key="ENG-1")
    return branch["state"]


def in_shop(test):
    in_team(test, company=SHOP)


@pytest.mark.certifies(950)
def test_a_yes_puts_nothing_into_the_mailbox():
    async def test(team):
        row = await offer(team)
        await say(team, row, "yes")
        assert await state(team) == "approved"
        await controller_of(team).apply(row, inputs.Merged(finding("merged", "1")))
        await sleep(10)
        assert await team.first.ask("inbox.peek", handle="dev") == []
        assert team.first.node.parts.runs.of("dev") == []

    in_shop(test)


def test_the_node_forgets_the_oldest_quotes_of_a_yes_that_was_not_repeated(monkeypatch):
    async def test(team):
        landing, controller = await offer(team), controller_of(team)
        words = Act(effect="words", by="bob", at=controller.host.clock.now(), text="Wait")
        await controller.host.use(Recorder).record_on_item(landing.items[0].id, words)
        yes = partial(outdated.show_objections_or_refuse, controller, landing, run_id="", shown="")
        for by in ("ada", "cy", "di", "ada"):
            with pytest.raises(Refused, match="Wait"):
                await yes(by=by)
            assert len(controller.quoted_to) <= 2
        await yes(by="ada")

    monkeypatch.setattr(outdated, "MAX_QUOTED_TO", 2, raising=False)
    in_shop(test)


@pytest.mark.certifies(1505)
def test_a_request_that_the_row_has_not_got_or_has_withdrawn_is_not_another_one():
    async def test(team):
        landing = await offer(team)
        ask = partial(
            has_other_requests, controller_of(team).host, item_id=landing.items[0].id, key="ENG-1"
        )
        assert not await ask(replace(landing, request=""))
        assert await ask(
            replace(landing, work=replace(landing.work, branch="b"), request=""), item_id="b"
        )

    in_shop(test)


@pytest.mark.certifies(950)
def test_a_yes_in_a_comment_does_not_wait_for_a_paused_seat():
    async def test(team):
        await offer(team)
        await sleep(2)
        await team.comment("crewlet approve", by=ADA, wait_s=40)
        assert await state(team) == "approved"
        await team.first.ask("seat.resume", handle="dev")
        await sleep(5)
        assert await team.first.ask("inbox.peek", handle="dev") == []

    in_shop(test)


@pytest.mark.certifies(1313)
@pytest.mark.parametrize(
    ("by", "then"), [(ADA, "held"), (seat("dev"), "approved")], ids=["person", "notice"]
)
def test_only_a_persons_comment_ends_a_yes(by, then):
    async def test(team):
        await say(team, await offer(team), "yes")
        await team.comment("Wait", by=replace(by, turn=""))
        assert await state(team) == then

    in_shop(test)


@pytest.mark.long
def test_a_merge_that_cannot_be_made_for_an_hour_asks_again():
    async def test(team):
        await say(team, await offer(team), "yes")  # this node has no folder for a checkout
        await sleep(3000)
        assert await team.first.ask("todo") == []
        await sleep(700)
        (request,) = await team.first.ask("todo")
        assert "needs a data folder" in request["arguments"]

    in_shop(test)


@pytest.mark.certifies(846)
def test_a_drop_withdraws_a_merge_that_was_offered_in_a_chat():
    async def test(team):
        await offer(team, replace(SOURCE, conversation="chat:a"))
        await team.set(by=ADA, state="dropped")
        assert await team.first.ask("todo") == []

    in_shop(test)


def test_a_merge_is_posted_in_its_chat_after_an_outage(monkeypatch):
    tries = []

    async def post(self, handle, conversation, text, *, key, **_):
        tries.append((key, text))
        return Receipt(posted=len(tries) > 1, retry=len(tries) == 1)

    async def test(team):
        row = await offer(team, replace(SOURCE, conversation="slack:a", posts_answer=True))
        await sleep(1)
        monkeypatch.setattr(Poster, "can_post", lambda *_: True)
        monkeypatch.setattr(Poster, "post", post)
        with pytest.raises(StoreUnavailable):
            await controller_of(team).apply(row, inputs.Merged(finding("merged", "1")))
        await sleep(10)
        assert tries == [tries[0]] * 2
        assert (await team.item()).state == "done"

    in_shop(test)


@pytest.mark.certifies(848)
def test_the_next_owner_makes_the_effects_that_a_crash_has_left(monkeypatch):
    async def down(*_):
        raise StoreUnavailable("down")

    async def test(team):
        row = await offer(team)
        with monkeypatch.context() as patch:
            patch.setattr(requests, "wake", down)
            await say(team, row, "no, add VAT")
            await team.crash("n2")
        await sleep(60)
        assert sum("add VAT" in text for _, text in await team.said()) == 1
        assert len(await team.first.ask("inbox.peek", handle="dev")) == 1

    in_shop(test)


@pytest.mark.certifies(950)
def test_the_lander_moves_with_its_seat_and_the_former_owner_writes_nothing():
    async def test(team):
        row = await offer(team)
        former = controller_of(team)
        await team.start("n2")
        await team.first.ask("seat.move", handle="dev", node="n2")
        await sleep(10)
        assert ["lander dev" in str(await one.ask("tree")) for one in team.nodes] == [False, True]
        with pytest.raises(Fenced):
            await former.apply(row, inputs.Withdrawn())

    in_shop(test)


@pytest.mark.certifies(952)
@pytest.mark.parametrize(
    ("by", "text", "then"),
    [
        (ADA, "It is 90", "held"),
        (ADA, "crewlet approve", "waiting"),
        (ADA, "Yes, but it is 90", "held"),
        (replace(seat("lead"), turn="t1"), "It is 90", "held"),
        (replace(seat("lead"), turn="t1"), "@ops deploy it then", "waiting"),
    ],
    ids=["person", "answer", "half an answer", "colleague", "to another"],
)
def test_only_words_for_the_agent_take_a_request_back(by, text, then):
    async def test(team):
        await team.first.ask("seat.pause", handle="ops")
        await offer(team)
        await team.comment(text, by=by)
        assert await state(team) == then

    in_shop(test)


@pytest.mark.certifies(952)
def test_a_comment_that_has_answered_a_request_is_not_unread():
    async def test(team):
        row = await offer(team)
        await team.first.ask("seat.resume", handle="dev")
        await sleep(2)
        await team.comment("crewlet refuse add VAT", by=ADA)
        assert await state(team) == "pushed"
        controller = controller_of(team)
        assert (
            await HoldFinder(controller.host, "dev", exact=True).first_hold(
                await controller.apply(row)
            )
            is None
        )

    in_shop(test)


@pytest.mark.certifies(957)
def test_a_purge_deletes_the_row_and_ends_its_request():
    async def test(team):
        landing = await offer(team)
        await team.first.ask("state.write", verb="work.purge", args={"key": "ENG-1"})
        await sleep(10)
        assert await controller_of(team).store.of_item(landing.items[0].id) == []
        assert await controller_of(team).store.get(landing.id) is None
        assert await team.first.ask("todo") == []

    in_shop(test)


@pytest.mark.certifies(957)
def test_only_the_merged_row_of_an_item_is_kept_for_good():
    async def main():
        client = MemoryBroker().client("n1")
        await client.start()
        store = LandingStore(client.store)
        of_item = replace(START, state="merged", items=(ITEM,))
        of_task = replace(START, state="merged", repo="other")
        await store.write(None, of_item, 0)
        await store.write(None, of_task, 0)
        await sleep(400 * DAY_S)
        assert await store.of_item(ITEM.id) == [of_item]
        assert await store.get(of_task.id) is None

    run_virtual(main)


@pytest.mark.parametrize(
    ("hold", "is_kept"),
    [
        ({"state": "declined", "why_needs_person": "refused"}, True),
        ({"quoted_objections": (Act(effect="words", by="ada", at=NEVER),)}, True),
        ({"has_outsider": True}, True),
        ({"why_needs_person": "refused", "chat": ""}, False),
        ({}, False),
    ],
    ids=["refusal", "words", "outsider", "no chat", "no hold"],
)
def test_a_hold_on_the_work_of_a_chat_does_not_expire(hold, is_kept):
    """The chat's next task goes on with that branch, and `auto` would merge all of it."""

    async def main():
        client = MemoryBroker().client("n1")
        await client.start()
        store = LandingStore(client.store)
        row = replace(START, work=work("1"), chat="slack:a")
        await store.write(row, replace(row, **hold), await store.write(None, row, 0))
        await sleep(400 * DAY_S)
        assert (await store.get(row.id) is not None) == is_kept

    run_virtual(main)


def test_a_request_that_is_not_open_yet_is_not_reported_as_a_review(monkeypatch):
    """The report reads the requests and the items at different moments."""

    async def none_yet(*_):
        return []

    async def test(team):
        await offer(team)
        await sleep(1)
        assert (await team.item()).state == "review"
        monkeypatch.setattr(reader, "open_requests", none_yet)
        (report,) = await team.first.ask("report", history=False)
        assert "review" not in [row["kind"] for row in report["needs_you"]]

    in_shop(test)
