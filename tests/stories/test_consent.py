"""A yes that may be for the agent, a review over a hold, and the step that merges after each."""

# ruff: noqa: F401, F811 - fixtures of other files
import pytest

from crewlet.features.landing.checks.storage.landings import LandingStore
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.hint_texts import BY_COMMENT
from tests.features.landing.checks.shop import call, claim, mend, work
from tests.features.landing.forge.team import working
from tests.stories.test_comments import ASK, ada_says, offered, shop, told
from tests.stories.test_latest_word import is_asked, next_second, opened
from tests.stories.test_pull_requests import forge, stays_open

pytestmark = pytest.mark.real

OFFER = "Let me know if you'd like me to restrict it to admins first."
WITH_OFFER = (*work("echo one > a.txt")[:-1], OFFER)
SET_BACK = call("work_update", key="ENG-1", state="doing")
HANDLER = {"python": "tests.stories.test_comments:adds_a_file"}
PYTHON = {**ASK, "push": ["refs/*"], "role": {"handler": HANDLER}}
PROTECTED = {"approvals": 1}


@pytest.mark.quick
@pytest.mark.certifies(1501)
def test_yes_please_to_an_offer_goes_to_the_agent(shop):
    key = shop.file("dev", *WITH_OFFER, "I will.")
    shop.after(key)
    ada_says(shop, key, "Yes please")
    shop.wait(lambda: "I will." in str(shop.comments(key)) or shop.has("dev", "a.txt"))
    assert not shop.has("dev", "a.txt")
    shop.wait(lambda: BY_COMMENT in str(shop.comments(key)))


@pytest.mark.certifies(1501)
def test_a_second_yes_does_not_end_the_first(shop):
    key = offered(shop)
    shop.commit("dev", "echo two > b.txt")
    with shop.holding():
        for text in ("crewlet approve", "crewlet approve", "Thanks"):
            ada_says(shop, key, text)
        shop.wait(lambda: len(shop.call("events", type="turn_trigger_skipped")) == 3)
    shop.reaches(key, "done")
    assert len(shop.requests[key]) == 4


@pytest.mark.certifies(1501)
def test_only_the_command_merges_the_work_of_a_python_handler():
    with embedded({"dev": PYTHON}) as shop:
        key = offered(shop)
        ada_says(shop, key, "Yes please")
        shop.wait(lambda: BY_COMMENT in str(shop.comments(key)) or shop.has("dev", "a.txt"))
        assert not shop.has("dev", "a.txt")
        ada_says(shop, key, "crewlet approve")
        shop.reaches(key, "done")


@pytest.mark.certifies(1535)
@pytest.mark.parametrize("by_request", [True, False], ids=["request", "commit"])
@pytest.mark.parametrize("is_code", [False, True], ids=["agent", "python"])
def test_a_refusal_ends_the_claim(is_code, by_request):
    with embedded({"dev": PYTHON if is_code else ASK}) as shop:
        key = offered(shop)
        if by_request:
            shop.say(key, "no")
        else:
            head = shop.branch(key)["head"]
            shop.call("workspace.decide", handle="dev", of=key, commit=head, text="no")
        shop.landing(key, "declined")
        (row,) = shop.on_node(LandingStore(shop.host.store).open())
        assert not row.is_claimed


@pytest.mark.certifies(1501)
def test_a_yes_while_ci_runs_goes_to_the_agent_and_makes_auto_ask(forge):
    with working(forge) as team:
        key, _ = team.hand_over(*WITH_OFFER, claim(), "It is restricted already.")
        pull = team.pull(key)
        head = team.ci(key, "pending")
        forge.comment("ada", pull, "Yes please")
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        assert "Yes please" in team.requests[key][-1]


@pytest.mark.certifies(1535)
@pytest.mark.parametrize(
    "steps",
    [pytest.param([SET_BACK], marks=pytest.mark.quick), []],
    ids=["set-back", "only-said"],
)
def test_a_colleagues_review_lifts_no_hold(forge, steps):
    with working(forge, protection=PROTECTED, merge="ask") as team:
        key, _, pull, head = opened(team, *steps, "I'm holding this until Monday.")
        forge.status(head, "success")
        team.until_waits(key, "an approving review")
        forge.comment("ada", pull, "Please don't merge this before Monday")
        (first,) = team.wait(lambda: told(forge, pull))
        next_second(team)
        forge.approve("reviewer", pull, "LGTM")
        step = "Ask `ada` to comment `crewlet approve` to merge."
        team.wait(lambda: told(forge, pull)[-1].endswith(step) or forge.pull(pull)["merged"])
        assert stays_open(team, pull)
        assert "I'm holding this" in first

        forge.comment("ada", pull, "crewlet approve")
        team.until_state(key, "done")
        assert team.work(key)["reason"] == "ada said yes"


@pytest.mark.certifies(1505)
def test_the_node_does_not_void_the_approval_that_its_advice_needs(forge):
    with working(forge, protection=PROTECTED, merge="ask") as team:
        key, _, pull, _ = opened(team, *mend("echo two > a.txt"))
        forge.approve("ada", pull, "Fine, but make it two")
        team.after(key, 2)
        team.ci(key)
        assert is_asked(team, key, pull)
        assert forge.requested(pull) == []
        assert team.wait(lambda: told(forge, pull))[-1].endswith(BY_COMMENT)

        forge.comment("ada", pull, "crewlet approve")
        team.until_state(key, "done")


@pytest.mark.certifies(1505)
def test_a_reviewer_is_told_when_the_turn_ends_without_a_reply(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, call("reply", text=""))
        forge.approve("ada", pull, "Have a nice weekend")
        team.after(key, 2)
        (sentence,) = team.wait(lambda: told(forge, pull), 60)
        assert sentence.startswith("This is not merged yet")

        forge.comment("ada", pull, "crewlet approve")
        forge.status(head, "success")
        team.until_state(key, "done")
