"""A vendor's thread shows neither a call's arguments nor an unposted seat's questions."""

import pytest

from crewlet.agents.models.reply import Call
from crewlet.turn import Suspend
from crewlet.turns.context import fence_of
from crewlet.turns.contract.decision import Parked
from tests.features.approvals.office import approvals
from tests.features.outbound.scene import COMPANY, WEBHOOKS, github, play, slack

IBAN = "DE02120300000000202051"
REFUND = Call("call_0", "refund", f'{{"iban": "{IBAN}"}}')
RECORDING = COMPANY.replace("answers: post", "answers: record")
IN_ADAS_CHAT = "DUADA"


def refunding(scene):
    made = []

    async def handle(turn):
        if turn.events[0].sender == "ada":
            return None
        decision = await approvals(turn).decide(turn, REFUND, fence=fence_of(turn))
        if isinstance(decision, Parked):
            return Suspend(decision.run_id)
        made.append(type(decision).__name__)
        return None

    scene.work = handle
    return made


def places_with(scene, text):
    return [post.sent.get("channel", "thread") for post in scene.vendors.posts if text in post.text]


@pytest.mark.parametrize("vendor", WEBHOOKS)
@pytest.mark.certifies(2681)
def test_a_thread_gets_the_tool_and_the_id_and_the_approver_the_arguments(vendor):
    async def test(scene):
        refunding(scene)
        await scene.hear(WEBHOOKS[vendor]())
        (run,) = await scene.ask("run.ls")
        assert "refund" in scene.shown[0] and run["run_id"] in scene.shown[0]
        assert len(scene.shown) == 2 and places_with(scene, IBAN) == [IN_ADAS_CHAT]

    play(test)


@pytest.mark.parametrize(("user", "posts"), [("UADA", 1), ("UANN", 2)])
@pytest.mark.certifies(2681)
def test_only_an_approvers_direct_chat_gets_the_arguments(user, posts):
    async def test(scene):
        refunding(scene)
        await scene.hear(slack(channel=f"D{user}", channel_type="im", user=user))
        assert len(scene.shown) == posts and places_with(scene, IBAN) == [IN_ADAS_CHAT]

    play(test)


@pytest.mark.certifies(2681)
def test_a_comment_at_a_vendor_releases_a_call_only_with_its_id():
    async def test(scene):
        made = refunding(scene)
        await scene.hear(github())
        (run,) = await scene.ask("run.ls")
        await scene.hear(github(by="ada", body="crewlet approve"))
        assert not made and f"`crewlet approve {run['run_id']}`" in scene.shown[-1]
        await scene.hear(github(by="ada", body=f"crewlet approve {run['run_id']}"))
        assert made == ["Approved"]

    play(test)


@pytest.mark.parametrize(("company", "place"), [(COMPANY, "thread"), (RECORDING, IN_ADAS_CHAT)])
@pytest.mark.certifies(2682)
def test_a_question_is_posted_only_where_the_seats_answers_are(company, place):
    async def handle(turn):
        parked = await approvals(turn).ask_person(turn, f"Refund to {IBAN}?", fence=None)
        return Suspend(parked.run_id)

    async def test(scene):
        scene.work = handle
        await scene.hear(github())
        assert len(scene.shown) == 1 and places_with(scene, IBAN) == [place]

    play(test, company)
