"""What a question and its answers cause in a conversation that several seats follow."""

import asyncio
import re

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from crewlet.errors import StoreUnavailable
from crewlet.features.approvals import answers
from crewlet.features.approvals.wording import STILL_OPEN, looks_like_notice
from crewlet.features.outbound import Poster, Receipt
from crewlet.features.outbound.text import fitted
from crewlet.turn import Suspend
from tests.features.approvals.office import Office, approvals, in_office
from tests.features.approvals.test_grammar import ID, without_command

YES = "crewlet approve"


@pytest.fixture
def posts(monkeypatch):
    async def post(self, handle, conversation, text, *, mention, **_):
        made.append((handle, " ".join([*(f"@{one}" for one in mention), text])))
        return Receipt(posted=True)

    made = []
    monkeypatch.setattr(Poster, "can_post", lambda self, handle, place: place.startswith("github"))
    monkeypatch.setattr(Poster, "post", post)
    return made


async def dev_merges(office: Office, turn):
    return await office.call(turn) if turn.seat.handle == "dev" else "done"


def heard(office: Office, handle: str) -> list[str]:
    return [one.body for turn in office.turns if turn.seat.handle == handle for one in turn.events]


@pytest.mark.certifies(298)
@pytest.mark.parametrize("verdict", [None, "crewlet refuse not today"], ids=["yes", "no"])
def test_a_question_its_reminder_and_its_verdict_wake_no_other_follower(posts, verdict) -> None:
    async def test(office: Office) -> None:
        await office.say("bob", "@ops look, and @dev merge", wait_s=70)
        assert len(posts) == 2
        for handle, text in posts:
            await office.say(handle, text)
            assert all(looks_like_notice(handle, fitted(one, text)) for one in ("slack", "jira"))
        await office.say("bob", YES)
        await office.say("ada", verdict or await office.yes())
        await office.say("ada", YES)
        assert heard(office, "ops") == ["@ops look, and @dev merge", YES, YES]
        assert office.made or office.told
        skips = await office.first.ask("events", type="notification_skipped", last=50)
        assert str(skips).count("a question of dev") >= 3

    in_office(test, dev_merges, more="approvals: {remind_s: 60}", nodes=("n1", "n2"))


@pytest.fixture
def lost_acks(monkeypatch):
    async def decide_and_fail(*arguments, decide=answers.decide):
        await decide(*arguments)
        raise StoreUnavailable("the store did not answer")

    monkeypatch.setattr(answers, "decide", decide_and_fail)


@pytest.mark.certifies(1508)
@pytest.mark.parametrize("verdict", [None, "crewlet refuse not today"], ids=["yes", "no"])
def test_a_verdict_that_is_delivered_again_reaches_no_turn(posts, lost_acks, verdict) -> None:
    async def test(office: Office) -> None:
        await office.say("bob", "@dev merge")
        said = verdict or await office.yes()
        await office.say("ada", said, wait_s=30)
        assert len(office.made + office.told) == 1
        assert said not in heard(office, "dev")
        await office.say("ada", said)
        assert heard(office, "dev")[-1] == said

    in_office(test, dev_merges)


@pytest.mark.certifies(1508)
def test_an_answer_in_words_that_is_delivered_again_is_heard_once(posts, lost_acks) -> None:
    async def asks(office: Office, turn):
        if len(office.turns) > 1:
            return "done"
        parked = await approvals(turn).ask_person(turn, "Which database?", fence=None)
        return Suspend(parked.run_id)

    async def test(office: Office) -> None:
        await office.say("bob", "@dev store it")
        await office.say("ada", "Use Postgres", wait_s=30)
        assert str(heard(office, "dev")).count("Use Postgres") == 1

    in_office(test, asks)


@pytest.mark.certifies(297, 2552)
@pytest.mark.parametrize(
    ("said", "told"),
    [
        pytest.param("yes", 1, marks=pytest.mark.quick),
        ("Approved.\n\nCI is green.", 1),
        ("\U0001f44d", 1),
        ("What does it change?", 1),
        (f"{YES} approval-0123456789", 2),
        (f"> Reply `{YES} approval-0123456789`\n\n{YES}", 2),
    ],
)
def test_an_approver_is_told_the_step_once_and_after_each_failed_command(posts, said, told):
    async def test(office: Office) -> None:
        await office.say("bob", "@dev merge")
        for by in ("bob", "ada", "ada"):
            await office.say(by, said)
        assert len(posts) == 1 + told and not office.made
        for _, text in posts[1:]:
            assert text.startswith(f"@ada {STILL_OPEN}") and looks_like_notice("dev", text)
        await office.say("ada", re.search("Reply (`.*?`)", posts[-1][1])[1])
        assert office.made

    in_office(test)


@pytest.mark.certifies(2047)
def test_an_approver_who_is_named_like_the_agent_is_told_the_command(posts, monkeypatch) -> None:
    def as_namesake(*args, act_of=answers.act_of, **more):
        act = act_of(*args, **more)
        return act and replace(act, namesake_of="dev")

    async def test(office: Office) -> None:
        await office.say("bob", "@dev merge")
        await office.say("ada", "crewlet approve")
        assert await office.waiting() and not office.made
        _, text = posts[1]
        assert looks_like_notice("dev", text) and "Your login" in text and "Reply" not in text

    monkeypatch.setattr(answers, "act_of", as_namesake)
    in_office(test)


@pytest.mark.certifies(296)
@pytest.mark.parametrize("nodes", [("n1",), ("n1", "n2")])
def test_one_loop_makes_one_question_and_its_yes_resumes_both_seats(posts, nodes) -> None:
    async def always_answers(office: Office, turn):
        await asyncio.sleep(1)
        await office.say(turn.seat.handle, f"noted {len(office.turns)}", wait_s=0)
        return "done"

    async def test(office: Office) -> None:
        await office.say("bob", "@dev @ops look", wait_s=60)
        assert len(await office.waiting()) == len(posts) == 1
        count, office.handler = len(office.turns), lambda *_: asyncio.sleep(0, "done")
        await office.say("ada", "yes")
        resumed = office.turns[count:]
        assert sorted(turn.seat.handle for turn in resumed) == ["dev", "ops"]
        assert all(one.sender not in (t.seat.handle, "ada") for t in resumed for one in t.events)

    in_office(test, always_answers, nodes=nodes)


COMMENTS = st.tuples(
    st.sampled_from(["ada", "ada", "bob", "ops", "stranger"]),
    without_command.filter(lambda text: "refuse" not in text),
    st.sampled_from([7, 7, 8]),
    st.sampled_from(["created", "created", "edited"]),
)


@pytest.mark.quick
@pytest.mark.certifies(1507, 2551)
@settings(max_examples=5, deadline=None)
@given(st.lists(COMMENTS, min_size=8, max_size=16))
def test_no_sequence_of_comments_without_the_command_releases_a_call(comments) -> None:
    async def test(office: Office) -> None:
        await office.say("bob", "@dev merge")
        (row,) = await office.waiting()
        for by, text, issue, action in comments:
            text = text.replace(ID, row["run_id"])
            await office.say(by, text, issue=issue, action=action, wait_s=1)
        assert not office.made
        await office.say("ada", f"{YES} {row['run_id']}")
        assert office.made

    in_office(test, dev_merges)
