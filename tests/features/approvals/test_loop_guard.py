"""Agents that keep waking one another in a conversation are held there until a person acts."""

import asyncio

import pytest

from crewlet.broker.coordination.store import FOLLOWERS
from crewlet.features.outbound import Poster, Receipt
from tests.features.approvals.office import Office, in_office

pytestmark = pytest.mark.slow

OTHER = {"dev": "ops", "ops": "dev"}


async def thank(office: Office, turn):
    """Answer the other agent, in issue 7 only."""
    if turn.conversation.conversation_identity.endswith("#7") and "thanks" in turn.text:
        me = turn.seat.handle
        await asyncio.sleep(1)
        await office.say(me, f"@{OTHER[me]} thanks {len(office.turns)}", wait_s=0)
    return "done"


async def held(office: Office) -> dict:
    await office.say("bob", "@dev thanks", wait_s=60)
    assert len(office.turns) == 1 + 8
    (row,) = await office.waiting()
    return row


@pytest.mark.field("C43")
@pytest.mark.certifies(296)
def test_a_loop_over_two_nodes_is_held_in_its_conversation_only() -> None:
    async def test(office: Office) -> None:
        row = await held(office)
        assert (row["handle"], row["waits_for"], row["holds"]) == ("ops", "ada", False)
        assert "loop_guard" in [why["code"] for why in await office.first.ask("why", handle="ops")]
        await office.say("bob", "@ops hello", issue=8)
        assert len(office.turns) == 10 and office.turns[-1].text == "@ops hello"
        assert "1 message back in the inbox" in (await office.answer("yes"))["note"]
        await asyncio.sleep(60)
        assert office.turns[10].text == "@ops thanks 9"
        assert len(office.turns) == 10 + 1 + 8 and len(await office.waiting()) == 1

    in_office(test, thank, nodes=("n1", "n2"))


@pytest.mark.certifies(296)
def test_a_persons_act_resumes_a_loop_after_a_restart_and_a_strangers_does_not() -> None:
    async def test(office: Office) -> None:
        await held(office)
        await office.replace_node("n2")
        await office.say("stranger", "yes")
        assert len(await office.waiting()) == 1
        office.handler = lambda *_: asyncio.sleep(0, "done")
        await office.say("bob", "stop that")
        read = [e.body for t in office.turns[9:] if t.seat.handle == "ops" for e in t.events]
        assert read == ["@ops thanks 9", "yes", "stop that"] and not await office.waiting()

    in_office(test, thank)


def test_the_guards_notice_mentions_the_approver_and_wakes_no_agent(monkeypatch) -> None:
    posts = []

    async def post(self, handle, conversation, text, *, mention, **_):
        posts.append((handle, conversation, mention, text))
        return Receipt(posted=True)

    async def test(office: Office) -> None:
        row = await held(office)
        ((*where, text),) = posts
        assert where == ["ops", "github:octo/site#7", ("ada",)]
        await office.say("ops", f"@ada {text}")
        assert len(office.turns) == 9 and await office.waiting() == [row]

    monkeypatch.setattr(Poster, "can_post", lambda self, handle, place: place.startswith("github"))
    monkeypatch.setattr(Poster, "post", post)
    in_office(test, thank)


def test_a_no_ends_the_loop() -> None:
    async def test(office: Office) -> None:
        await held(office)
        await office.say("ada", "no", wait_s=60)
        assert not office.turns[9:] and not await office.waiting()
        await office.say("ops", "@dev thanks again")
        assert [row["handle"] for row in await office.waiting()] == ["dev"]

    in_office(test, thank)


def test_a_change_of_state_starts_the_count_again() -> None:
    async def handler(office: Office, turn):
        if len(office.turns) == 6:
            await office.hook("issues", {"action": "closed"}, turn.seat.handle, 7, 0)
        return await thank(office, turn)

    async def test(office: Office) -> None:
        await office.say("bob", "@dev thanks", wait_s=60)
        assert len(office.turns) >= 6 + 8 and len(await office.waiting()) == 1

    in_office(test, handler)


def test_the_guard_can_be_turned_off() -> None:
    async def test(office: Office) -> None:
        await office.say("bob", "@dev thanks", wait_s=20)
        office.handler = lambda *_: asyncio.sleep(0, "done")
        assert len(office.turns) > 15 and not await office.waiting()

    in_office(test, thank, more="loop_guard: 0")


@pytest.mark.certifies(296)
def test_the_asks_of_one_turn_count_once_and_a_chain_of_asks_is_held() -> None:
    async def handler(office: Office, turn):
        if turn.text == "@dev twenty":
            for number in range(20):
                await turn.ask("ops", f"part {number}")
        elif "chain" in turn.text:
            await turn.ask(OTHER[turn.seat.handle], "chain")
        return "done"

    async def test(office: Office) -> None:
        await office.say("bob", "@dev twenty", wait_s=30)
        assert len(office.turns) == 1 + 20 + 20 and not await office.waiting()
        await office.say("bob", "@dev chain", issue=8, wait_s=30)
        (row,) = await office.waiting()
        assert "2 times in github:octo/site#8" in row["text"]

    in_office(test, handler, more="loop_guard: 2")


def test_turns_that_people_wake_write_no_count() -> None:
    async def test(office: Office) -> None:
        await office.say("bob", "@dev hello")
        await office.say("stranger", "@dev hello")
        await office.first.one("send", handle="dev", text="hello")
        await asyncio.sleep(1)
        assert len(office.turns) == 3
        assert not await office.first.node.broker.store.list(FOLLOWERS, "loop.")

    in_office(test, thank)


@pytest.mark.certifies(296)
@pytest.mark.parametrize(("comments", "turns"), [(True, 1 + 8), (False, 12)])
def test_a_bot_counts_only_if_it_follows_a_comment_of_the_seats_own_tools(comments, turns) -> None:
    async def handler(office: Office, turn):
        if comments:
            await office.say("dev", "thanks", wait_s=0)
        return "done"

    async def test(office: Office) -> None:
        for _ in range(12):
            await office.say("helper-bot[bot]", "@dev you are welcome")
        assert (len(office.turns), len(await office.waiting())) == (turns, comments)

    in_office(test, handler)
