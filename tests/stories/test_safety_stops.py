"""Work during which a provider has stopped its model is merged only by a yes."""

import json

import pytest

from crewlet.events import Trace
from tests.doubles.monitor import WORDS, stop
from tests.features.landing.checks.embedded import embedded
from tests.features.landing.checks.shop import PUSH, claim, run, running, work

pytestmark = [pytest.mark.real, pytest.mark.certifies(2220, 2221)]

AUTO = {"check": "sh check.sh", "merge": "auto", "sandbox": "off"}
DELETE = "git rm -q hello.txt"


def waits_for_a_comment_and_a_yes(shop, key):
    item = shop.after(key)
    assert WORDS in shop.wait(lambda: shop.comments(key))[-1]
    assert WORDS in " ".join(shop.text("report").split())
    assert item["state"] != "done"
    shop.write("work.comment", key=key, text="That file may go. Finish it.")
    shop.wait(lambda: shop.waiting(key) or not shop.has("dev", "hello.txt"))
    assert shop.has("dev", "hello.txt")
    assert "as unsafe" in shop.why("dev")["landing"]
    shop.say(key, "yes")
    shop.reaches(key, "done")
    assert not shop.has("dev", "hello.txt")


@pytest.mark.parametrize(
    "before",
    [[run(DELETE)], work(f"{DELETE}; echo BUG > b.txt")],
    ids=["unpushed", "after a failed check"],
)
def test_auto_asks_after_a_safety_stop(before):
    with running({"dev": AUTO}) as shop:
        after = run("rm -f b.txt"), PUSH, claim(), "Finished."
        key = shop.file("dev", *before, stop("status"), *after)
        waits_for_a_comment_and_a_yes(shop, key)


@pytest.mark.certifies(2566)
@pytest.mark.parametrize("is_known", [False, True], ids=["new", "known"])
def test_a_stop_on_an_item_covers_the_conversation_of_its_pull_request(is_known):
    def reaches_model(login):
        """Whether a review by this person does."""
        before = len(shop.call("events", type="agent_turn_completed")), len(shop.requests[key])
        pull = {"number": 8, "title": f"{key}: Work", "user": {"login": "dev"}}
        pull["head"] = {"ref": "crewlet/dev/eng-1", "sha": "a" * 40}
        review = {"id": before[0], "state": "changes_requested", "body": "Add a test"}
        payload = {"action": "submitted", "pull_request": pull, "review": review}
        payload |= {"sender": {"login": login}, "repository": {"full_name": "acme/app"}}
        headers = {"content-type": "application/json", "x-github-event": "pull_request_review"}
        headers["x-github-delivery"] = f"review-{before[0]}"
        body = json.dumps(payload).encode()
        shop.on_node(shop.node.edge.hear("github", headers, body, Trace.root()))
        shop.wait(lambda: len(shop.call("events", type="agent_turn_completed")) > before[0])
        return len(shop.requests[key]) > before[1]

    dev = {"name": "Dev", "memory": False, "contact": {"github_login": "dev"}}
    dev["workspace"] = {"repo": "dev", **AUTO}
    roles = [{"name": "Ada", "kind": "human", "contact": {"github_login": "ada"}}, dev]
    with embedded({"dev": AUTO}, roles=roles, answers=None) as shop:
        key = shop.file("dev", run(DELETE), PUSH, "Pushed.")
        shop.after(key)
        if is_known:
            assert reaches_model("kim")
        shop.plans[key] = [stop("status")]
        shop.write("work.comment", key=key, text="Go on")
        shop.after(key, 2)

        assert not reaches_model("kim")
        assert reaches_model("ada")
        assert reaches_model("kim")
