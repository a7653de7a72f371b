"""Only checked work is merged, and a person's decision wins."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.agents.workspaces.conftest import needs_bwrap
from tests.features.landing.checks.shop import PUSH, call, claim, run, work

pytestmark = [pytest.mark.real, pytest.mark.quick, needs_bwrap, pytest.mark.certifies(1651)]


@pytest.mark.certifies(843)
def test_of_two_approved_changes_that_fail_together_one_is_merged(acme):
    def states():
        return {acme.branch(key)["state"] for key in (left, right)}

    left = acme.file("dev", *work("touch left"))
    right = acme.file("dev", *work("touch right"))
    acme.after(left)
    acme.after(right)
    assert states() == {"waiting"}
    assert not acme.has("app", "left right")

    acme.call("seat.pause", handle="dev")
    with ThreadPoolExecutor() as pool:
        list(pool.map(acme.say, (left, right), ("yes", "yes")))

    acme.wait(lambda: not states() & {"waiting", "approved"})
    assert acme.git("app", "git ls-tree --name-only main left right") in ("left", "right")


def test_a_drop_ends_the_work_on_its_item_and_not_the_chat_beside_it(acme):
    def drop_during_both_turns(_):
        acme.write("work.set", key=key, state="dropped")
        acme.after(key)
        return call("page_write", title="Notes", body="Written in the chat")

    def push_after_the_drop(own):
        acme.call("send", handle="dev", text=chat, conversation="chat:ada")
        acme.reaches(own, "dropped")
        return PUSH

    chat = acme.task(drop_during_both_turns, "Done.")
    key = acme.file("dev", run("touch left"), push_after_the_drop, claim(), "Done.")

    acme.wait(lambda: not acme.plans[chat])
    assert "Notes" in str(acme.call("state.read", verb="page.ls", args={}))
    assert acme.item(key)["state"] == "dropped"
    assert acme.git("app", "git log --all --oneline -- left") == ""
