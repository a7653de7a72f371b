"""A person names an item, or gives a command, somewhere else than on that item."""

import pytest

from tests.features.landing.checks.crew import crewed
from tests.stories.test_chats import chatting
from tests.stories.test_comments import ada_says

pytestmark = [pytest.mark.real]


@pytest.fixture
def crew(tmp_path):
    with crewed("python", tmp_path) as crew:
        yield crew


def outcome_after(crew, number, act):
    """Return why the node asks about an item, if a person does `act(key)` during its turn."""
    crew.plan(name=f"f{number}.txt")
    with crew.gated():
        key = crew.file("dev")
        crew.begun()
        act(key)
    outcome = crew.outcome()
    crew.rests()
    return key, outcome


@pytest.mark.quick
@pytest.mark.certifies(3585)
def test_a_message_to_a_paused_agent_holds_the_item_that_it_names(crew):
    def sends(text, **more):
        return lambda key: crew.shop.call("send", handle="lead", text=text.format(key), **more)

    crew.shop.call("seat.pause", handle="lead")
    key, outcome = outcome_after(crew, 1, sends("Do not merge {}", conversation="plans"))
    assert f"Do not merge {key}" in outcome
    key, outcome = outcome_after(crew, 2, sends("crewlet refuse {} not this week"))
    assert "not this week" in outcome
    assert crew.shop.call("workspace.consent", key=key)[0]["refused_by"]
    assert outcome_after(crew, 3, sends("> Is {} done?\nWho asks that?"))[1] == ""


@pytest.mark.certifies(3585)
@pytest.mark.parametrize("how", ["by_machine", "outsider", "automerge"])
def test_a_key_holds_nothing_in_the_message_of_a_machine_a_stranger_or_a_yes(crew, how):
    def send(key):
        crew.shop.call("send", handle="lead", text=f"As in {key}", **{how: True})

    assert outcome_after(crew, 1, send)[1] == ""


@pytest.mark.certifies(3585)
def test_a_note_to_another_turn_holds_the_item_that_it_names(crew):
    crew.lingers.set()
    crew.shop.call("send", handle="lead", text="do file:ada", conversation="plans")
    crew.shop.wait(lambda: crew.turns.get("lead"))

    def tell(key):
        crew.shop.call("seat.tell", handle="lead", text=f"{key} must wait")

    key, outcome = outcome_after(crew, 1, tell)
    assert f"{key} must wait" in outcome


@pytest.mark.quick
@pytest.mark.certifies(3585)
def test_an_answer_to_the_worker_of_a_run_holds_the_item_that_it_names(crew):
    crew.suspends = True
    crew.shop.call("send", handle="lead", text="do file:ada", conversation="plans")
    (waiting,) = crew.shop.wait(lambda: crew.shop.call("run.ls", handle="lead"))
    run = {"handle": "lead", "run_id": waiting["run_id"]}
    crew.shop.call("run.ask", **run, text="Shall I go on?")

    def answer(key):
        crew.shop.call("run.answer", **run, text=f"Go on, but {key} must wait")

    assert outcome_after(crew, 1, answer)[1]
    crew.shop.call("run.answer", handle="dev", run_id=crew.requests()[0]["id"], text="yes")
    crew.shop.wait(crew.is_merged)


@pytest.mark.certifies(3585)
def test_the_reason_for_sending_work_back_holds_the_item_that_it_names(crew):
    def hold(key):
        crew.shop.call("send", handle="lead", text=f"{key} must wait")

    first, _ = outcome_after(crew, 1, hold)
    work = {"handle": "dev", "of": first, "commit": crew.shop.branch(first)["head"]}

    def send_back(key):
        crew.shop.call("workspace.decide", **work, text=f"no: wrong, and {key} must wait too")

    assert outcome_after(crew, 2, send_back)[1]


@pytest.mark.certifies(3585)
@pytest.mark.parametrize("vendor", ["slack", "mattermost"])
def test_a_refusal_in_a_chat_is_a_no_for_the_item_that_it_names(vendor):
    with chatting(vendor) as chat:
        chat.shop.call("seat.pause", handle="dev")
        key = chat.shop.file("dev")
        chat.say(f"`crewlet refuse {key}`")
        chat.shop.wait(lambda: chat.shop.call("workspace.consent", key=key)[0]["refused_by"])


@pytest.mark.quick
@pytest.mark.certifies(3583)
def test_automerge_in_a_comment_is_set_or_answered(crew):
    shop = crew.shop
    shop.call("seat.pause", handle="dev")
    key, other = crew.file("dev"), crew.file("dev")
    for text, reply in [
        ("Use tabs. crewlet automerge", "must stand alone on the last line"),
        (f"crewlet automerge {other}", f"run `crewlet automerge {other}`"),
    ]:
        ada_says(shop, key, text)
        shop.wait(lambda reply=reply: reply in shop.comments(key)[-1])
    assert not any(shop.call("workspace.consent", key=one)[0]["automerge"] for one in (key, other))
    ada_says(shop, key, f"crewlet automerge {key}")
    shop.wait(lambda: shop.call("workspace.consent", key=key)[0]["automerge"] == "ada")
