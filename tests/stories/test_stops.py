"""A move of the item and a deleted branch stop a merge, and a later yes still merges."""

# ruff: noqa: F401, F811 - fixtures of other files
import pytest

from tests.features.landing.checks.shop import call, claim, unclaimed, work
from tests.features.landing.forge.team import working
from tests.stories.test_latest_word import is_asked, next_second, opened
from tests.stories.test_pull_requests import forge, stays_open
from tests.stories.test_wanted_work import A, meanwhile, shop, why_asked

pytestmark = pytest.mark.real

quick = pytest.mark.quick


def move(shop, key, by, state="doing"):
    """An agent makes its move in a conversation of its own."""
    if by == "person":
        shop.write("work.set", key=key, state=state)
        return
    task = shop.task(call("work_update", key=key, state=state), "It will not be merged.")
    shop.call("send", handle=by, text=task)
    shop.wait(lambda: not shop.plans[task])


def rests(shop, key):
    """Whether the work has passed, and is neither merged nor offered."""
    shop.wait(lambda: shop.branch(key)["state"] in ("passed", "merged"))
    return shop.branch(key)["state"] == "passed"


def approve_on_a_new_base(shop, key):
    shop.commit("dev", "echo other > other.txt")
    shop.say(key, "yes")
    shop.wait(shop.trials)


@pytest.mark.certifies(1530)
@pytest.mark.parametrize("by", [pytest.param("person", marks=quick), "asks", "dev"])
def test_a_move_during_the_last_check_ends_a_yes(shop, by):
    shop.after(key := shop.file("asks", *work(A)))
    with shop.holding():
        approve_on_a_new_base(shop, key)
        move(shop, key, by)
    assert rests(shop, key)
    assert shop.item(key)["state"] == "doing"

    # The move starts a turn, during which an embedded node refuses its host's child processes.
    shop.call(
        "workspace.decide", handle="asks", of=key, commit=shop.branch(key)["head"], text="yes"
    )
    shop.reaches(key, "done")


@pytest.mark.certifies(1530)
@pytest.mark.parametrize(
    ("by", "before", "state"),
    [
        pytest.param("dev", "doing", "doing", marks=quick),
        ("dev", "todo", "doing"),
        ("person", "todo", "doing"),
        ("person", "doing", "todo"),
    ],
)
def test_a_move_ends_a_claim_that_waits_for_a_red_base(shop, by, before, state):
    shop.commit("dev", "echo BUG > hello.txt")
    shop.after(key := shop.file("dev", claim(before), *work(A)))
    move(shop, key, by, state)
    shop.commit("dev", "echo hi > hello.txt")
    assert rests(shop, key)


@pytest.mark.certifies(1530)
def test_a_move_during_the_turn_ends_its_claim_and_makes_auto_ask(shop):
    back = meanwhile(move, shop, "ENG-1", "person", "todo")
    shop.after(key := shop.file("dev", claim("doing"), *work(A)[:-1], back, "Done."))
    assert rests(shop, key)

    shop.plans[key] = [claim(), "It is finished."]
    move(shop, key, "person")
    assert "was set back" in shop.say(key, "yes")["check"]
    shop.reaches(key, "done")


@pytest.mark.certifies(1530)
def test_a_person_who_marks_running_work_as_begun_ends_no_claim(shop):
    shop.after(key := shop.file("dev", meanwhile(move, shop, "ENG-1", "person"), *work(A)))
    assert shop.despite_words(key)["state"] == "done"


@pytest.mark.certifies(1530)
def test_a_move_withdraws_the_request_of_a_paused_seat_and_says_why(shop):
    shop.after(key := shop.file("asks", *work(A)))
    shop.call("seat.pause", handle="asks")
    move(shop, key, "person", "todo")
    shop.wait(lambda: not shop.waiting(key))
    assert f"moved {key} back" in " ".join(shop.text("work", "show", key).split())

    shop.text("approve", key)
    shop.reaches(key, "done")


@pytest.mark.certifies(1530)
@pytest.mark.parametrize("by", ["person", "dev"])
def test_a_move_while_ci_runs_ends_the_claim_and_the_review(forge, by):
    with working(forge) as team:
        key, _, pull, head = opened(team)
        forge.approve("reviewer", pull)
        move(team, key, by, "todo")
        forge.status(head, "success")
        assert rests(team, key)
        assert stays_open(team, pull)

        next_second(team)
        forge.approve("reviewer", pull)
        assert stays_open(team, pull)
        forge.comment("ada", pull, "crewlet approve")
        team.until_state(key, "done")


@pytest.mark.certifies(1530)
def test_an_agent_that_claims_again_in_its_turn_has_moved_nothing(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, claim("doing"), claim(), "It is.")
        forge.approve("reviewer", pull, "Fine if the file is named a.txt")
        assert team.after(key, 2)["state"] == "review"
        forge.status(head, "success")
        assert is_asked(team, key, pull)

        next_second(team)
        forge.approve("reviewer", pull)  # no review would end a set-back
        team.until_state(key, "done")


@quick
@pytest.mark.certifies(1531)
def test_a_deleted_branch_ends_a_yes_but_not_the_next(shop):
    shop.after(key := shop.file("asks", *work(A)))
    with shop.holding():
        approve_on_a_new_base(shop, key)
        shop.git("dev", f"git branch -D {shop.branch(key)['branch']}")
    assert "was deleted" in why_asked(shop, key)

    shop.say(key, "yes")
    shop.reaches(key, "done")


@pytest.mark.certifies(1533)
def test_the_request_after_a_persons_commit_names_that_commit(shop):
    shop.after(key := shop.file("asks", *work(A)))
    shop.commit("dev", f"git checkout -q {shop.branch(key)['branch']}; echo b > a.txt")
    commit = shop.git("dev", "git rev-parse HEAD; git checkout -q main")
    shop.say(key, "yes")
    why = why_asked(shop, key)
    assert f"A person has pushed {commit[:7]}" in why
    assert "not called it finished" not in why


@pytest.mark.certifies(1532, 1535)
@pytest.mark.parametrize("then", ["nothing", "agent", "person"])
def test_work_that_is_set_back_needs_approve_also_after_its_holders_review(forge, then):
    """`then` is who adds a commit, which no claim follows."""
    with working(forge, merge="ask") as team:
        steps = unclaimed("echo two > a.txt") if then == "agent" else ["I will wait."]
        key, _, pull, _ = opened(team, claim("doing"), *steps)
        forge.comment("ada", pull, "Please hold this until Monday")
        team.after(key, 2)
        assert rests(team, key)
        if then == "person":
            forge.push(team.work(key)["branch"], "echo two > a.txt")
        forge.status(forge.pull(pull)["head"]["sha"], "success")
        next_second(team)
        forge.approve("reviewer", pull)
        assert stays_open(team, pull)

        next_second(team)
        forge.approve("ada", pull)
        team.wait(lambda: team.work(key)["head"] == forge.pull(pull)["head"]["sha"])
        assert rests(team, key)
        assert stays_open(team, pull)

        forge.comment("ada", pull, "crewlet approve")
        team.wait(lambda: team.item(key)["state"] == "done", 60)
        assert team.work(key)["reason"] == "ada said yes"


def test_a_comment_just_before_a_closing_holds_nothing_after_the_reopening(shop):
    shop.after(key := shop.file("asks", *work(A), claim(), "It is right."))
    shop.call("seat.pause", handle="asks")
    shop.write("work.comment", key=key, text="Wrong price")
    shop.write("work.set", key=key, state="dropped")
    shop.landing(key, "withdrawn")
    shop.write("work.set", key=key, state="todo")
    shop.call("seat.resume", handle="asks")
    assert shop.after(key, 2)["state"] == "review"
    assert "Wrong price" in shop.requests[key][-1]
