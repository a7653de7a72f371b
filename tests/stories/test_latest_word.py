"""A person's latest word decides about a pull request, whatever the model does."""

# ruff: noqa: F401, F811 - a fixture of another file
import time

import httpx2
import pytest

from crewlet.features.landing.forge.vendors import times
from tests.features.landing.checks.shop import claim, finished, unclaimed, work
from tests.features.landing.forge.team import working
from tests.stories.test_pull_requests import forge, stays_open

pytestmark = pytest.mark.real


def opened(team, *later):
    """Return the item, its issue, its pull request, and the commit whose CI runs."""
    key, issue = team.hand_over(*work("echo one > a.txt"), *later)
    return key, issue, team.pull(key), team.ci(key, "pending")


def is_asked(team, key, pull):
    team.wait(lambda: team.waiting(key) or team.forge.pull(pull)["merged"])
    return stays_open(team, pull)


def hide_from_polls(request, send):
    is_poll = request.url.path.endswith("/issues")
    return httpx2.Response(200, json=[]) if is_poll else send(request)


def next_second(team):
    """A forge's times are whole seconds, and a tie counts against the yes."""
    now = int(time.time())
    team.wait(lambda: time.time() > now + 1)


@pytest.mark.certifies(1313, 1314)
@pytest.mark.parametrize("stop", ["issue", "no", "refuse", "item"])
def test_a_later_word_ends_an_approval_until_the_next(forge, stop):
    with working(forge) as team:
        key, issue, pull, head = opened(team, claim(), "It is right.")
        forge.approve("reviewer", pull)
        stops = {
            "issue": lambda: forge.comment("reviewer", issue, "Wait until Friday"),
            "no": lambda: forge.comment("ada", pull, "crewlet refuse Not yet"),
            "refuse": lambda: team.text("refuse", key, "Do not merge this"),
            "item": lambda: team.write("work.comment", key=key, text="Wait"),
        }
        stops[stop]()
        team.after(key, 2)
        forge.status(head, "success")
        assert is_asked(team, key, pull)

        forge.approve("reviewer", pull, "LGTM, thanks!")
        if stop != "issue":  # no review ends a refusal, or the words of another person
            assert stays_open(team, pull)
            forge.comment("ada", pull, "crewlet approve")
        team.until_state(key, "done")
        assert len(team.requests[key]) == 6


@pytest.mark.certifies(1314)
def test_a_comment_before_the_approval_ends_nothing_however_late_it_is_read(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, "Thank you.")
        forge.fault = hide_from_polls
        forge.comment("ada", pull, "That was quick")
        next_second(team)
        forge.approve("ada", pull)
        forge.status(head, "success")
        assert not is_asked(team, key, pull)
        assert "That was quick" in team.requests[key][4]


@pytest.mark.certifies(1315)
@pytest.mark.parametrize("then", [[claim(), "It is."], ["I cannot."]], ids=["claims", "cannot"])
def test_the_agent_reads_the_words_of_an_approval_and_cannot_make_them_a_yes(forge, then):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, *then)
        forge.approve("reviewer", pull, "Fine if the file is named a.txt")
        forge.status(head, "success")
        team.after(key, 2)
        assert is_asked(team, key, pull)
        assert "Fine if the file is named" in team.requests[key][-1]


@pytest.mark.certifies(1314)
def test_another_writer_is_told_once_that_only_a_review_is_their_yes(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team)
        forge.comment("reviewer", pull, "crewlet approve")
        team.after(key, 2)  # it is words, so it reaches the agent
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        assert str(forge.comments(pull)).count("Approve the pull request in a review") == 1


@pytest.mark.certifies(1316)
def test_auto_merges_no_pull_request_during_a_pause(forge):
    with working(forge) as team:
        key, _, pull, head = opened(team)
        team.call("seat.pause", handle="dev")
        forge.status(head, "success")
        assert stays_open(team, pull)
        team.until_waits(key, "the pause of dev")
        assert "the pause of dev" in " ".join(team.text("report").split())
        team.call("seat.resume", handle="dev")
        assert not is_asked(team, key, pull)


@pytest.mark.certifies(1312)
def test_unclaimed_work_of_a_task_gets_a_pull_request_only_after_a_yes(forge):
    with working(forge) as team:
        team.call("send", handle="dev", text=team.task(*unclaimed("echo one > a.txt")))
        team.wait(lambda: team.call("todo") or forge.pulls())
        assert forge.pulls() == []
        team.text("approve", team.call("todo")[0]["id"])
        team.wait(forge.pulls)
        team.ci("ENG-1")
        team.until_state("ENG-1", "done")


@pytest.mark.certifies(1311, 1312)
def test_the_item_of_a_chats_pull_request_claims_no_later_experiment(forge, monkeypatch):
    monkeypatch.setattr(
        times, "MIN_READ_GAP_S", 5.0
    )  # so that the second turn comes before the item
    with working(forge) as team:
        experiment = [*unclaimed("echo experiment > b.txt"), "NOT finished, do not merge."]
        text = team.task(*finished("echo one > a.txt"), *experiment)
        team.call("send", handle="dev", text=text, conversation="c")
        team.wait(lambda: team.call("events", type="agent_turn_completed", last=5))
        team.call("send", handle="dev", text="Now try an experiment", conversation="c")
        team.wait(lambda: not team.plans[text])
        monkeypatch.setattr(times, "MIN_READ_GAP_S", 0.2)

        def is_decided():
            for pull in forge.pulls():
                forge.status(pull["head"]["sha"], "success")
            return team.call("todo") or team.on_main("a.txt")

        team.wait(is_decided)
        assert team.on_main("b.txt") == ""


@pytest.mark.certifies(1313)
def test_a_yes_that_is_read_late_answers_no_later_request(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, *work("echo two > a.txt"))
        forge.status(head, "success")
        team.wait(lambda: team.waiting(key))
        forge.fault = hide_from_polls
        forge.comment("ada", pull, "crewlet approve")
        next_second(team)
        team.text("refuse", key, "Do not merge this")
        team.after(key, 2)
        team.ci(key)
        team.wait(lambda: team.waiting(key))
        forge.fault = None
        team.wait(lambda: "Nothing is left" in str(forge.comments(pull)) or team.on_main("a.txt"))
        assert stays_open(team, pull)
        assert "Comment `crewlet approve`" in forge.comments(pull)[-1]

        forge.comment("ada", pull, "crewlet approve")
        team.until_state(key, "done")
        assert team.on_main("a.txt") == "two"


@pytest.mark.certifies(1313)
@pytest.mark.parametrize("place", ["item", "issue"])
def test_a_new_commit_does_not_erase_the_word_after_an_approval(forge, place):
    with working(forge) as team:
        key, issue, pull, _ = opened(team, *work("echo two > a.txt"))
        forge.approve("reviewer", pull)
        team.after_reads(pull, 2)
        if place == "item":
            team.write("work.comment", key=key, text="Wait until Friday")
        else:
            forge.comment("reviewer", issue, "Wait until Friday")
        team.after(key, 2)
        team.ci(key)
        assert is_asked(team, key, pull)


@pytest.mark.certifies(1313)
def test_a_dismissal_does_not_erase_the_word_after_an_approval(forge):
    with working(forge) as team:
        key, _, pull, _ = opened(team, *work("echo two > a.txt"))
        forge.approve("reviewer", pull)
        team.after_reads(pull, 2)
        with team.holding():
            team.write("work.comment", key=key, text="Wait until Friday")
            team.wait(team.trials)
            forge.server.reviews[pull][-1]["state"] = "DISMISSED"  # as a protection does at a push
        team.after(key, 2)
        team.ci(key)
        assert is_asked(team, key, pull)


@pytest.mark.certifies(1341)
@pytest.mark.parametrize("yes", ["review", "command"])
def test_the_drop_of_its_goal_ends_an_earlier_yes(forge, yes):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team)
        team.write("work.new", title="Goal")
        team.write("work.set", key=key, parent="ENG-2")
        team.after_reads(pull, 2)  # the move would end a review of the same second
        if yes == "review":
            forge.approve("reviewer", pull)
        else:
            team.call("workspace.decide", handle="dev", of=key, commit=head, text="yes")
        team.wait(lambda: team.work(key)["approved"])
        team.write("work.set", key="ENG-2", state="dropped")
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        assert "which was dropped" in str(team.waiting(key))

        team.say(key, "yes")
        team.until_state(key, "done")


@pytest.mark.certifies(1314)
@pytest.mark.parametrize("is_polled", [True, False])
def test_an_edit_of_a_comment_is_a_later_word(forge, is_polled):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, claim(), "Thank you.", claim(), "I will wait.")
        said = forge.api("reviewer", "POST", f"issues/{pull}/comments", {"body": "Neat"})
        team.after(key, 2)
        next_second(team)
        forge.approve("reviewer", pull)
        for _ in range(2):  # an earlier edit is a part of the writing
            next_second(team)
        forge.fault = None if is_polled else hide_from_polls
        forge.api("reviewer", "PATCH", f"issues/comments/{said['id']}", {"body": "Do not merge"})
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        assert "Do not merge" in team.requests[key][-1]
        copies = [one for one in team.comments(key) if "approval-" not in one]  # a request quotes
        assert str(copies).count("Do not merge") == 1
