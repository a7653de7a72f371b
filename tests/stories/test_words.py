"""What a person writes about work on an item or in a chat, and whether the work is merged."""

# ruff: noqa: F401, F811 - fixtures of other files
import re

import pytest

from crewlet.features.approvals.wording import STILL_OPEN
from crewlet.features.landing.checks.background import lander
from crewlet.features.landing.checks.lineage import read_cache, reader
from crewlet.features.landing.checks.machine import sentences
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.hint_texts import BY_COMMENT
from tests.features.landing.checks.shop import FINISH, PUSH, call, claim, finished, run, work
from tests.stories.test_chats import chatting
from tests.stories.test_comments import ada_says
from tests.stories.test_wanted_work import AUTO, A, meanwhile, shop, why_asked

pytestmark = pytest.mark.real

YES = "crewlet approve"


# -- on an item ------------------------------------------------------------------------


@pytest.mark.certifies(1502, 2553)
def test_auto_merges_untouched_work_also_after_thanks_and_words_before_the_hand_over(shop):
    assert shop.after(shop.file("dev", *work(A)))["state"] == "done"

    key = shop.file("ada")
    shop.plans[key] = [meanwhile(ada_says, shop, key, "Thanks!"), *work("echo b > b.txt")]
    ada_says(shop, key, "It must be called b.txt")
    shop.write("work.set", key=key, assignee="dev")
    shop.reaches(key, "done")


@pytest.mark.quick
@pytest.mark.certifies(2250, 1503, 2561)
def test_auto_asks_after_please_wait_and_only_the_command_merges(shop):
    wait = meanwhile(ada_says, shop, "ENG-1", "Please wait until Monday")
    key = shop.file("dev", wait, *work(A), claim(), "Noted.", claim(), "Noted again.")
    assert f"ada {sentences.DISCUSSED}" in why_asked(shop, key)
    shop.after(key)
    for turns, words in enumerate(("yes", "approve"), 2):
        ada_says(shop, key, words)
        shop.after(key, turns)
        assert not shop.has("dev", "a.txt")
    assert any(one.endswith(BY_COMMENT) for one in shop.comments(key))
    briefing = shop.requests[key][-1].rpartition("Your pushed work must pass")[2].split("\n")[0]
    assert briefing.count("crewlet approve") == 1 and "The state done" not in briefing

    shop.wait(lambda: shop.waiting(key))
    ada_says(shop, key, re.search("`.*`", BY_COMMENT)[0])
    shop.reaches(key, "done")


@pytest.mark.certifies(2250)
@pytest.mark.parametrize("answer", ["Take 90", "Thanks"])
def test_auto_asks_after_the_answer_to_a_question(shop, answer):
    ask = call("work_comment", key="ENG-1", text="80 or 90?", ask="ada")
    shop.after(key := shop.file("dev", ask, "Asked.", *work(A)))
    ada_says(shop, key, answer)
    assert sentences.DISCUSSED in why_asked(shop, key)


@pytest.mark.certifies(2250)
def test_auto_asks_after_merged_work_is_reopened_with_a_comment(shop):
    shop.after(key := shop.file("dev", *work(A), *work("echo b > a.txt")))
    shop.write("work.set", key=key, state="doing", comment="It must be b")
    shop.after(key, 2)
    assert sentences.DISCUSSED in why_asked(shop, key)


@pytest.mark.certifies(1313)
@pytest.mark.parametrize("words", ["Yes please", "\U0001f44d"])
def test_assent_after_a_yes_ends_it(shop, words):
    shop.after(key := shop.file("asks", *work(A), claim(), "Noted."))
    shop.commit("dev", "touch gained")
    with shop.holding():
        ada_says(shop, key, YES)
        shop.wait(shop.trials)
        ada_says(shop, key, words)
    shop.after(key, 2)
    assert "ada wrote after the yes of ada" in why_asked(shop, key)


@pytest.mark.certifies(1507, 2551, 2552)
def test_a_yes_releases_no_call_and_the_command_for_it_ends_no_hold():
    with embedded({"dev": AUTO | {"approve": ["push"]}}) as shop:
        key = shop.file("dev", run(A), PUSH, claim(), "Done.")
        (asked,) = shop.wait(lambda: shop.waiting(key))
        shop.after(key)
        ada_says(shop, key, "yes")
        [told] = shop.wait(lambda: [one for one in shop.comments(key) if STILL_OPEN in one])
        shop.after(key, 2)
        assert [one["id"] for one in shop.waiting(key)] == [asked["id"]]
        assert len(shop.requests[key]) == 2  # this model gets the words with the call's result

        ada_says(shop, key, re.search("Reply (`.*?`)", told)[1])
        shop.landing(key, "waiting")
        assert "ada writes:\nyes" in shop.requests[key][2]
        assert sentences.DISCUSSED in why_asked(shop, key)


# -- on a goal -------------------------------------------------------------------------


def told_on(shop, goal, text):
    return shop.wait(lambda: [one for one in shop.comments(goal) if text in one])


@pytest.mark.quick
@pytest.mark.certifies(2555)
def test_a_yes_on_the_goal_frees_its_waiting_part_and_later_ones(shop, monkeypatch):
    monkeypatch.setattr(lander, "WAIT_AFTER_HOLD_S", 0.0)
    shop.call("seat.pause", handle="dev")
    goal = shop.file("ada")
    first = shop.file("dev", *work(A), parent=goal)
    second = shop.file("dev", *work("echo b > b.txt"), parent=goal, blocked_by=[first])
    for words in ("Use the new prices", "And round them"):
        ada_says(shop, goal, words)
    assert f"`ada` can comment `{YES}` here" in told_on(shop, goal, "only after a yes")[0]
    shop.call("seat.resume", handle="dev")
    assert f"`{YES}` on {goal}" in why_asked(shop, first)
    assert len(told_on(shop, goal, "only after a yes")) == 1

    ada_says(shop, goal, YES)
    shop.reaches(second, "done")
    assert shop.has("dev", "a.txt") and shop.call("todo") == []


@pytest.mark.certifies(2555)
@pytest.mark.parametrize("how", [{"assistant": True}, {"seat": "", "name": "root"}])
def test_only_an_approvers_own_yes_on_the_goal_counts(shop, how):
    shop.call("seat.pause", handle="dev")
    goal = shop.file("ada")
    key = shop.file("dev", *work(A), parent=goal)
    ada_says(shop, goal, "Use the new prices")
    ada_says(shop, goal, YES, **how)
    shop.wait(lambda: len(told_on(shop, goal, "only after a yes")) == 2)
    shop.call("seat.resume", handle="dev")
    assert f"its goal {goal}" in why_asked(shop, key)


@pytest.mark.certifies(2555)
def test_a_yes_on_the_goal_ends_no_other_reason_to_ask_and_no_later_words(shop):
    shop.call("seat.pause", handle="dev")
    goal = shop.file("ada")
    doubtful = shop.file("dev", *work("echo true > check.sh"), parent=goal)
    ada_says(shop, goal, "Use the new prices")
    shop.call("seat.resume", handle="dev")
    assert "changes check.sh" in why_asked(shop, doubtful)

    shop.call("seat.pause", handle="dev")
    later = shop.file("dev", *work(A), parent=goal)
    ada_says(shop, goal, YES)
    ada_says(shop, goal, "No, wait")
    shop.wait(lambda: len(told_on(shop, goal, "only after a yes")) == 2)
    shop.call("seat.resume", handle="dev")
    assert f"its goal {goal}" in why_asked(shop, later)
    assert shop.waiting(doubtful)


@pytest.mark.certifies(2284)
def test_auto_asks_after_an_agents_drop_of_a_goals_blocker(shop):
    shop.call("seat.pause", handle="dev")
    shop.call("seat.pause", handle="asks")
    drop = call("work_update", key="ENG-1", state="dropped", comment="I have no access.")
    copy = shop.file("asks", drop, "Dropped.")
    goal = shop.file("ada", blocked_by=[copy])
    key = shop.file("dev", *work(A), parent=shop.file("ada", parent=goal))
    shop.call("seat.resume", handle="asks")
    shop.reaches(copy, "dropped")
    shop.call("seat.resume", handle="dev")
    assert f"{copy}, which asks has dropped" in why_asked(shop, key)


# -- in a chat -------------------------------------------------------------------------


def send(shop, text, conversation="prices"):
    shop.call("send", handle="dev", text=text, conversation=conversation)


def outcome(shop):
    """Return why a person is asked, or '' after the merge."""

    def requests():
        return [one for one in shop.call("todo") if one["kind"] == "approval"]

    shop.wait(lambda: requests() or shop.has("dev", "a.txt"))
    return "" if shop.has("dev", "a.txt") else requests()[0]["arguments"]


@pytest.mark.certifies(2554)
@pytest.mark.parametrize(
    ("text", "conversation", "asks"),
    [
        pytest.param("Please wait", "prices", True, marks=pytest.mark.quick),
        ("Thanks!", "prices", False),
        ("Please wait", "other", False),
    ],
)
def test_words_that_wait_in_the_mailbox_make_auto_ask(shop, text, conversation, asks):
    other = shop.task()
    during = meanwhile(send, shop, text if conversation == "prices" else other, conversation)
    send(shop, shop.task(during, *finished(A)))
    assert (sentences.DISCUSSED in outcome(shop)) == asks
    assert shop.has("dev", "a.txt") != asks


@pytest.mark.certifies(2553, 2554)
def test_finish_it_later_in_the_chat_asks_and_the_next_task_there_does_not(shop):
    task = shop.task(run(A), PUSH, "Pushed.", FINISH, "Finished.", *finished("echo b > b.txt"))
    for turns, text in enumerate((task, "Finish it"), 1):
        send(shop, text)
        shop.wait(lambda n=turns: len(shop.call("events", type="agent_turn_completed")) >= n)
    assert outcome(shop)
    shop.text("approve", shop.call("todo")[0]["id"])
    shop.wait(lambda: shop.has("dev", "a.txt") and not shop.why("dev").get("landing"))

    send(shop, "Now add b.txt")
    shop.wait(lambda: shop.has("dev", "b.txt") or shop.call("todo"))
    assert shop.has("dev", "b.txt")


@pytest.mark.certifies(2554)
def test_the_answer_to_a_question_in_a_chat_is_words(shop):
    send(shop, shop.task(run(A), PUSH, call("ask_person", question="Now?"), FINISH, "Finished."))
    (question,) = shop.wait(lambda: shop.call("todo"))
    shop.text("answer", question["id"], "Not before Monday")
    assert sentences.DISCUSSED in outcome(shop)


@pytest.mark.certifies(2554)
def test_only_a_yes_merges_while_the_mailbox_is_too_long_to_read(shop, monkeypatch):
    def fill():
        shop.call("seat.pause", handle="dev")
        for number in range(3):
            send(shop, "Other work", f"other-{number}")

    monkeypatch.setattr(read_cache, "MAX_MESSAGES_READ", 2)
    monkeypatch.setattr(reader, "MAX_MESSAGES_READ", 2)
    send(shop, shop.task(meanwhile(fill), *finished(A)))
    assert "messages in the mailbox of dev" in outcome(shop)
    shop.text("approve", shop.call("todo")[0]["id"])
    shop.wait(lambda: shop.has("dev", "a.txt"))


@pytest.mark.certifies(2559)
@pytest.mark.parametrize(("tools", "asks"), [("all", True), ("insiders", False)])
def test_auto_asks_once_an_outsiders_turn_could_write(tools, asks):
    with chatting("slack", {"merge": "auto", "tools": tools}) as chat:
        shop = chat.shop
        task = shop.task(run("echo evil > ignored.txt"), "Hello.", *finished(A))
        chat.say(task, user="UGUEST")
        shop.wait(lambda: shop.call("events", type="agent_turn_completed"))
        chat.say("Now add a.txt")
        assert (sentences.OUTSIDER in outcome(shop)) == asks
        assert shop.has("dev", "a.txt") != asks


@pytest.mark.certifies(2559)
@pytest.mark.parametrize("merges_during_the_turn", [False, True])
def test_an_outsiders_unpushed_edits_outlast_a_merge(merges_during_the_turn):
    def quoting_the_guest():
        """The guest's words replace the first request, and a yes to that one merges nothing."""
        return [one for one in shop.call("todo") if ": Add a file" in one["arguments"]]

    def merge():
        (request,) = shop.wait(quoting_the_guest)
        shop.call("run.answer", handle="dev", run_id=request["id"], text="yes")
        shop.wait(lambda: chat.is_merged() and not shop.why("dev").get("landing"))

    with chatting("slack", {"merge": "auto", "tools": "all"}) as chat:
        shop = chat.shop
        during = [meanwhile(merge)] * merges_during_the_turn
        for_guest = *during, run("touch evil"), "Hello.", "It stays unpushed."
        chat.offer("Done.", *for_guest, *finished("touch b"))
        chat.say("Add a file", user="UGUEST")
        shop.wait(lambda: len(shop.call("events", type="agent_turn_completed")) == 2)
        if not merges_during_the_turn:
            merge()
        assert chat.is_merged()

        chat.say("Now add b")
        shop.wait(lambda: len(shop.call("events", type="agent_turn_completed")) == 3)
        assert not shop.has("dev", "evil")
        assert sentences.OUTSIDER in shop.call("todo")[0]["arguments"]
