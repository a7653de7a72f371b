"""A team's ordinary comments on work that waits, on an item and on a pull request."""

# ruff: noqa: F401, F811 - a fixture of another file
from functools import partial
from itertools import pairwise

import httpx2
import pytest
from msgspec.structs import replace

from crewlet.errors import StoreUnavailable
from crewlet.features.approvals import answers
from crewlet.features.landing.checks.background import lander
from crewlet.features.landing.checks.machine.hint import BY_REVIEW, NOT_YET
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.features.supervision.board.wording import result_of
from crewlet.features.work.tracker.writes.commands import ADD_COMMENT, AddComment
from crewlet.framework.domains.calls import operator
from tests.agents.workspaces.conftest import sh
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.hint_texts import BY_COMMENT
from tests.features.landing.checks.shop import call, claim, work
from tests.features.landing.forge.team import working
from tests.stories.test_latest_word import hide_from_polls, is_asked, next_second, opened
from tests.stories.test_pull_requests import forge, stays_open

pytestmark = pytest.mark.real

ASK = {"check": "sh check.sh", "merge": "ask", "sandbox": "off"}
BREAKS = "It breaks the mobile client. Shall I fix that?"


@pytest.fixture
def shop():
    with embedded({"dev": ASK, "lead": {"sandbox": "off"}}) as shop:
        yield shop


def offered(shop, *later):
    key = shop.file("dev", *work("echo one > a.txt"), *later)
    shop.wait(lambda: "asks for approval" in str(shop.comments(key)))
    shop.after(key)
    return key


def ada_says(shop, key, text, ask=None, **how):
    by = replace(operator(shop.host.company(), "ada"), **how)
    comment = AddComment(key=key, text=text, ask=ask)
    shop.on_node(shop.host.state_logs.write(ADD_COMMENT, comment, by=by))


def told(forge, number):
    return [one.partition("\n\n<!--")[0] for one in forge.comments(number) if NOT_YET in one]


# -- on an item ------------------------------------------------------------------------


async def says_nothing(turn):
    return None


@pytest.mark.certifies(298)
def test_a_request_to_merge_wakes_no_follower_of_the_item():
    lead = {"sandbox": "off", "role": {"handler": {"python": f"{__name__}:says_nothing"}}}
    with embedded({"dev": ASK, "lead": lead}) as shop:
        shop.file("dev", *work("echo one > a.txt"), followers=["lead"])
        skips = partial(shop.call, "events", type="notification_skipped")
        shop.wait(lambda: "a question of dev" in str(skips()))


def test_the_result_of_a_merged_part_lacks_the_nodes_hint(shop):
    key = offered(shop, call("reply", text=""))
    ada_says(shop, key, "Have a nice weekend")
    shop.wait(lambda: NOT_YET in str(shop.comments(key)))
    ada_says(shop, key, "crewlet approve")
    shop.reaches(key, "done")
    result = result_of(shop.on_node(HoldFinder(shop.host, "dev", exact=True).item(key)))
    assert "All tests pass." in result and NOT_YET not in result


@pytest.mark.quick
@pytest.mark.certifies(1501, 1505)
def test_a_yes_to_the_agents_question_merges_nothing(shop):
    key = offered(shop, BREAKS, "I will.")
    ada_says(shop, key, "Does this break the mobile client?")
    shop.after(key, 2)
    shop.wait(lambda: shop.waiting(key))
    ada_says(shop, key, "yes")
    shop.wait(lambda: "I will." in str(shop.comments(key)) or shop.has("dev", "a.txt"))
    assert not shop.has("dev", "a.txt")
    shop.after(key, 3)
    pairs = pairwise(shop.comments(key))
    below = [after for one, after in pairs if BREAKS in one or "I will." in one]
    assert [one.endswith(BY_COMMENT) for one in below] == [True, True]
    assert BY_COMMENT in shop.requests[key][-1]

    ada_says(shop, key, "`crewlet approve`")
    shop.reaches(key, "done")
    assert len(shop.requests[key]) == 6


@pytest.mark.certifies(1502, 1505)
def test_courtesy_wakes_no_agent_and_is_told_once_what_merges(shop):
    key = offered(shop)
    shop.write("work.set", key=key, followers={"add": ["lead"]})
    ada_says(shop, key, "Thanks @dev")
    ada_says(shop, key, "Nice work", assistant=True)
    shop.wait(lambda: len(shop.call("events", type="turn_trigger_skipped", last=20)) >= 4)
    assert str(shop.comments(key)).count(NOT_YET) == 1
    assert len(shop.requests[key]) == 4
    assert shop.waiting(key)
    ada_says(shop, key, "crewlet approve")
    shop.reaches(key, "done")


async def adds_a_file(turn):
    if not (turn.workspace / "a.txt").exists():
        commit = "git -c user.name=Dev -c user.email=dev@example.org commit -qm One"
        sh(turn.workspace, f"echo one > a.txt; git add .; {commit}; git push origin HEAD")
        await turn.work.update("ENG-1", state="done")


@pytest.mark.certifies(1502)
def test_courtesy_still_wakes_python_and_command_handlers(tmp_path):
    heard = tmp_path / "heard"
    heard.touch()
    python = {"handler": {"python": f"{__name__}:adds_a_file"}}
    command = {"handler": {"command": ["sh", "-c", f"cat >> {heard}"]}}
    dev = {**ASK, "push": ["refs/*"], "role": python}
    seats = {"dev": dev, "lead": {"sandbox": "off", "role": command}}
    with embedded(seats) as shop:
        key = offered(shop)
        ada_says(shop, key, "Nice work")
        shop.after(key, 2)
        shop.write("work.set", key=key, followers={"add": ["lead"]})
        ada_says(shop, key, "Thanks!")
        shop.wait(lambda: "Thanks!" in heard.read_text())
        ada_says(shop, key, "crewlet approve")
        shop.reaches(key, "done")


@pytest.mark.certifies(1502, 1505)
@pytest.mark.parametrize(("text", "merges"), [("Thanks!", True), ("Thanks, but wait", False)])
def test_only_words_end_a_yes_and_the_next_request_says_so(shop, text, merges):
    key = offered(shop, claim(), "I will wait.")
    shop.commit("dev", "echo two > b.txt")
    with shop.holding():
        ada_says(shop, key, "crewlet approve")
        shop.wait(shop.trials)
        ada_says(shop, key, text)
    shop.wait(lambda: shop.has("dev", "a.txt") or shop.waiting(key))
    assert shop.has("dev", "a.txt") == merges
    if not merges:
        for shown in (shop.waiting(key), shop.why("dev"), shop.text("report")):
            assert "ada wrote after the yes" in " ".join(str(shown).split())


@pytest.mark.certifies(1503)
def test_a_go_ahead_merges_refused_work_of_a_paused_seat(shop, monkeypatch):
    monkeypatch.setattr(lander, "FULL_ROUND_EVERY_S", 1.0)
    key = offered(shop)
    ada_says(shop, key, "crewlet refuse")
    shop.landing(key, "declined")
    shop.call("seat.pause", handle="dev")
    for text in ("Nice work", "crewlet approve"):
        ada_says(shop, key, text)
    shop.reaches(key, "done")
    assert len(shop.requests[key]) == 4


@pytest.mark.quick
@pytest.mark.certifies(1508)
def test_a_yes_that_only_its_request_has_recorded_starts_no_turn(shop, monkeypatch):
    async def fail_before_the_ack(*arguments, decide=answers.decide):
        await decide(*arguments)
        monkeypatch.undo()
        raise StoreUnavailable("the store did not answer")

    key = offered(shop)
    monkeypatch.setattr(answers, "_takes_answer_of", lambda run: True)
    monkeypatch.setattr(answers, "decide", fail_before_the_ack)
    ada_says(shop, key, "crewlet approve")
    shop.wait(lambda: shop.call("events", type="turn_trigger_skipped") or shop.requests[key][4:])
    assert len(shop.requests[key]) == 4
    shop.reaches(key, "done")


@pytest.mark.certifies(1501)
def test_a_sentence_goes_to_an_open_question(shop):
    ask = call("work_comment", key="ENG-1", text="Join b.txt into it, or not", ask="ada")
    key = offered(shop, ask, "Asked.", "Understood.")
    ada_says(shop, key, "Think of b.txt")
    shop.after(key, 2)
    ada_says(shop, key, "merge it")
    shop.wait(lambda: "Understood." in str(shop.comments(key)) or shop.has("dev", "a.txt"))
    assert not shop.has("dev", "a.txt")


# -- on a pull request -----------------------------------------------------------------


@pytest.mark.quick
@pytest.mark.certifies(1501, 1505)
def test_a_yes_to_a_colleagues_question_merges_nothing(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, "That is for Ada.", "Understood.")
        forge.comment("reviewer", pull, "@ada should we hold this until after the release?")
        team.after(key, 2)
        forge.status(head, "success")
        team.wait(lambda: team.waiting(key) and "for Ada" in str(forge.comments(pull)))
        forge.comment("ada", pull, "Yes.")
        team.wait(lambda: "Understood" in str(forge.comments(pull)) or forge.pull(pull)["merged"])
        assert not forge.pull(pull)["merged"]
        first, second = told(forge, pull)
        assert first.endswith(BY_REVIEW)
        assert second.endswith(BY_COMMENT)

        forge.comment("ada", pull, "@fixer crewlet approve")
        team.until_state(key, "done")


def hide_rights(request, send):
    """As Gitea does for a member's token."""
    is_hidden = request.url.path.endswith("/reviewer/permission")
    return httpx2.Response(403, json={"message": "Forbidden"}) if is_hidden else send(request)


@pytest.mark.certifies(1504)
@pytest.mark.parametrize("yes", [pytest.param("review", marks=pytest.mark.quick), "comment", ""])
def test_a_person_who_may_be_a_writer_stops_a_merge(forge, yes):
    with working(forge) as team:
        forge.fault = hide_rights
        key, issue, pull, head = opened(team)
        if yes == "review":
            forge.approve("ada", pull)
        elif yes:
            forge.comment("ada", pull, "crewlet approve")
        place = pull if yes else issue
        forge.comment("reviewer", place, "Wait, please don't merge this yet")
        forge.status(head, "success")
        team.wait(lambda: team.waiting(key) or forge.pull(pull)["merged"])
        assert not forge.pull(pull)["merged"]
        team.wait(lambda: told(forge, place))

        next_second(team)
        forge.comment("ada", pull, "crewlet approve")
        forge.comment("triage", pull, "Do not merge")
        team.until_state(key, "done")
        assert len(team.requests[key]) == 4


GO_AHEADS = {
    "approval": ("ask", ["", "Thanks!"]),
    "comment": ("ask", ["crewlet approve"]),
    "auto": ("auto", ["Great work, thanks @fixer"]),
}


@pytest.mark.certifies(1502, 1503)
@pytest.mark.parametrize("name", GO_AHEADS)
def test_a_go_ahead_during_ci_and_courtesy_merge_without_a_turn(forge, name):
    merge, comments = GO_AHEADS[name]
    with working(forge, merge=merge) as team:
        key, _, pull, head = opened(team)
        for text in comments:
            (forge.comment if text else forge.approve)("ada", pull, text)
        forge.comment("reviewer", pull, "LGTM")
        assert stays_open(team, pull)
        forge.status(head, "success")
        assert not is_asked(team, key, pull)
        assert len(team.requests[key]) == 4
        assert told(forge, pull) == []


@pytest.mark.certifies(1502)
def test_thanks_after_a_discussion_and_an_approval_end_nothing(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, claim(), "It is short. Is that fine?")
        forge.comment("ada", pull, "Why that name?")
        team.wait(lambda: told(forge, pull))
        next_second(team)
        forge.approve("ada", pull)
        forge.comment("ada", pull, "Thanks!")
        forge.status(head, "success")
        team.until_state(key, "done")
        assert len(team.requests[key]) == 6


@pytest.mark.certifies(1505)
@pytest.mark.parametrize(("approvals", "text"), [(0, "Thanks"), (1, "crewlet approve")])
def test_the_pull_request_shows_the_step_that_merges_it(forge, approvals, text):
    with working(forge, merge="ask", protection={"approvals": approvals}) as team:
        key, _, pull, head = opened(team)
        forge.comment("ada", pull, text)
        team.wait(lambda: told(forge, pull))
        forge.comment("ada", pull, "LGTM")
        forge.status(head, "success")
        assert stays_open(team, pull)
        (sentence,) = told(forge, pull)
        assert sentence.endswith(BY_REVIEW if approvals else BY_COMMENT)

        (forge.approve if approvals else forge.comment)("ada", pull, "crewlet approve")
        team.until_state(key, "done")
        assert len(team.requests[key]) == 4


@pytest.mark.certifies(1503)
def test_a_comment_that_is_edited_into_a_go_ahead_is_no_yes(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team)
        said = forge.api("ada", "POST", f"issues/{pull}/comments", {"body": "Nice work"})
        team.wait(lambda: told(forge, pull))
        for _ in range(3):  # an earlier edit is a part of the writing
            next_second(team)
        forge.api("ada", "PATCH", f"issues/comments/{said['id']}", {"body": "crewlet approve"})
        team.wait(lambda: "crewlet approve" in team.comments(key))
        forge.status(head, "success")
        assert is_asked(team, key, pull)
