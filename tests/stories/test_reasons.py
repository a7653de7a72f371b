"""A merge needs a reason: a yes that still stands, or with `auto` a claim of that commit."""

import pytest

from crewlet.features.landing.checks.background import lander
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import (
    FINISH,
    PUSH,
    call,
    claim,
    finished,
    run,
    running,
    unclaimed,
    work,
)
from tests.stories.test_comments import ada_says

pytestmark = pytest.mark.real

AUTO = {"check": "sh check.sh", "merge": "auto", "sandbox": "off"}
A = "echo a > a.txt"


@pytest.fixture
def shop(monkeypatch):
    monkeypatch.setattr(lander, "WAIT_AFTER_HOLD_S", 0.0)
    monkeypatch.setattr(lander, "FULL_ROUND_EVERY_S", 1.0)
    with embedded({"dev": AUTO}) as shop:
        yield shop


def is_asked(shop, key):
    """Whether the work comes to a request, and not to its merge."""
    shop.wait(lambda: shop.waiting(key) or shop.has("dev", "a.txt"))
    return not shop.has("dev", "a.txt")


def say(shop, text):
    """Have one turn in a chat."""
    ended = len(shop.call("events", type="agent_turn_completed", last=20))
    shop.call("send", handle="dev", text=text, conversation="prices")
    shop.wait(lambda: len(shop.call("events", type="agent_turn_completed", last=20)) > ended)


@pytest.mark.quick
@pytest.mark.certifies(1311)
def test_the_remains_of_an_agent_that_gives_up_go_to_a_person(shop):
    key = shop.file("dev", *work(f"{A}; echo BUG > b.txt"), *unclaimed("rm b.txt"), "NOT finished.")
    shop.after(key)
    assert is_asked(shop, key)
    assert f"only if you set {key} to done" in shop.requests[key][4]
    assert len(shop.requests[key]) == 8
    assert "has not called it finished" in shop.why("dev")["landing"]
    assert "has not called it finished" in " ".join(shop.text("report").split())


@pytest.mark.certifies(1311)
def test_a_claim_after_the_reminder_merges_without_another_check(shop):
    def claim_while_checks_hang(key):
        (shop.folder / "hold").touch()
        return claim()(key)

    key = shop.file("dev", *work("echo BUG > a.txt"), *unclaimed(A), claim_while_checks_hang, "Yes")
    assert shop.after(key)["state"] == "done"
    assert shop.branch(key)["reason"] == "dev called it finished"
    assert "dev called it finished" in " ".join(shop.text("report").split())


@pytest.mark.certifies(1311)
def test_without_merge_a_lapsed_claim_closes_no_item():
    with embedded({"dev": AUTO | {"merge": "off"}}) as shop:
        key = shop.file("dev", *work("echo BUG > a.txt"), *unclaimed(A), "NOT finished.")
        assert shop.after(key)["state"] == "review"


@pytest.mark.quick
@pytest.mark.certifies(1312)
def test_an_experiment_in_a_chat_is_merged_by_no_later_sentence(shop):
    task = shop.task(*unclaimed(A), FINISH, "Finished.")
    say(shop, task)
    assert not shop.has("dev", "a.txt")
    assert len(shop.call("todo")) == 1
    assert "A push merges nothing" in shop.requests[task][0]
    assert len(shop.requests[task]) == 3

    say(shop, "Finish it")
    assert not shop.has("dev", "a.txt")
    shop.text("approve", shop.call("todo")[0]["id"])
    shop.wait(lambda: shop.has("dev", "a.txt"))


@pytest.mark.certifies(1312)
@pytest.mark.parametrize(
    "steps",
    [
        [*finished("echo BUG > a.txt"), *unclaimed(A), "I give up."],
        [*finished(A)[:2], call("workspace_finish", undo=True), "It is wrong."],
        [run(A), FINISH, "Done.", PUSH, "It is only a draft.", "Do not merge it."],
    ],
    ids=["a new commit", "taken back", "pushed after the answer"],
)
def test_a_claim_in_a_chat_ends_too(shop, steps):
    task = shop.task(*steps)
    say(shop, task)
    assert not shop.has("dev", "a.txt")
    assert len(shop.requests[task]) == len(steps)


@pytest.mark.certifies(1313)
@pytest.mark.parametrize("field", [pytest.param("comment", marks=pytest.mark.quick), "body"])
def test_words_during_the_last_check_end_a_yes_and_no_claim_restores_it(shop, field):
    key = shop.file("dev", *work(A, "review"), claim(), "It is right.")
    shop.after(key)
    shop.commit("dev", "touch moved")
    with shop.holding():
        shop.say(key, "yes")
        shop.wait(shop.trials)
        shop.write("work.set", key=key, **{field: "Stop, the price is wrong"})
    assert is_asked(shop, key)
    shop.say(key, "yes")
    shop.reaches(key, "done")


@pytest.mark.certifies(1313)
def test_a_second_yes_in_a_comment_ends_nothing(shop):
    key = shop.file("dev", *work(A, "review"))
    shop.after(key)
    shop.commit("dev", "touch moved")
    with shop.holding():
        shop.say(key, "yes")
        ada_says(shop, key, "crewlet approve")
    assert not is_asked(shop, key)


@pytest.mark.certifies(1313)
@pytest.mark.parametrize(
    "breaks", ["echo BUG > bad.txt", "touch bad.outage"], ids=["base", "setup"]
)
def test_a_refusal_ends_the_yes_of_work_that_has_failed(breaks, monkeypatch):
    monkeypatch.setattr(lander, "FULL_ROUND_EVERY_S", 1.0)
    with embedded({"dev": AUTO | {"setup": "test ! -e bad.outage"}}) as shop:
        key = shop.file("dev", *work(A, "review"), claim(), "It is right.")
        shop.after(key)
        shop.commit("dev", breaks)
        shop.say(key, "yes")
        shop.landing(key, "failed")
        shop.text("refuse", key)
        shop.commit("dev", "rm bad.*")
        assert is_asked(shop, key)


@pytest.mark.quick
@pytest.mark.certifies(1316)
def test_auto_waits_for_the_end_of_a_pause(shop):
    with shop.holding():
        key = shop.file("dev", *work(A))
        shop.wait(shop.trials)
        shop.call("seat.pause", handle="dev")
    shop.after(key)
    assert not shop.has("dev", "a.txt")
    assert "the pause of dev" in shop.why("dev")["landing"]
    shop.call("seat.resume", handle="dev")
    assert not is_asked(shop, key)
    assert len(shop.requests[key]) == 4


@pytest.mark.certifies(951)
def test_work_can_be_merged_after_its_turn_was_stopped_in_the_queue():
    """The node has its own process, because it takes its children for an agent's."""
    with running({"dev": AUTO}) as shop:
        second = shop.folder / "second"
        second.touch()
        with shop.holding():
            key = shop.file("dev", *work(A))
            shop.wait(shop.trials)
            shop.commit("dev", f"echo 'while [ -e {second} ]; do sleep 0.05; done' >> check.sh")
        shop.landing(key, "approved")
        shop.text("turn", "stop", shop.events(key, "agent_turn_started")[0]["turn_id"])
        shop.wait(lambda: "working" not in shop.why("dev"))
        second.unlink()
        shop.text("approve", key)
        shop.reaches(key, "done")


@pytest.mark.certifies(1312)
@pytest.mark.parametrize("then", [[claim("doing")("ENG-1")], []], ids=["taken back", "only read"])
def test_a_message_during_a_pause_is_read_before_a_chats_item_is_merged(shop, then):
    shop.write("work.new", title="Some work")
    task = shop.task(run(A), PUSH, claim()("ENG-1"), "Done.", *then, "I will not.")
    with shop.holding():
        shop.call("send", handle="dev", text=task, conversation="prices")
        shop.wait(shop.trials)
        shop.call("seat.pause", handle="dev")
    shop.landing("ENG-1", "held")
    shop.call("send", handle="dev", text="Do not merge it", conversation="prices")
    shop.call("seat.resume", handle="dev")
    shop.wait(lambda: shop.branch("ENG-1")["state"] in ("waiting", "merged"))
    assert not shop.has("dev", "a.txt")
