"""Landings, requests and marks of 0.11.0 open with each hold."""

import pytest

from tests.features.landing.checks.shop import finished, run, running, work
from tests.features.landing.checks.test_upgrade import ASK, assert_merged_once, offered
from tests.features.landing.forge.rig import HURRIED, on_github
from tests.features.landing.forge.team import working
from tests.released.checkout import LAST_RELEASE, checkout
from tests.stories.test_latest_word import is_asked, opened
from tests.upgrade.samples import acts
from tests.upgrade.test_comments import as_ada
from tests.upgrade.test_landings import (
    test_landings_merges_and_the_base_are_kept,  # noqa: F401 - it runs again, with this `old`
    upgrade,
)

pytestmark = [
    pytest.mark.real,
    pytest.mark.long,
    pytest.mark.timeout(600),
    pytest.mark.certifies(3514),
]
STOP = "Do not merge this"


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("code"), LAST_RELEASE)


def test_each_hold_stays_and_a_yes_holds_unless_words_have_come_since(old):
    with running({"dev": ASK}, code=old) as shop:
        ada_says = as_ada(shop)
        goal = shop.file("ada")
        ada_says(goal, "Use tabs")
        plain, approved, refused = (offered(shop, name) for name in "abc")
        quoted, overruled = (shop.file("dev", *work(f"touch {one}"), parent=goal) for one in "de")
        ids = {
            key: shop.wait(lambda key=key: shop.waiting(key))[0]["id"] for key in (plain, quoted)
        }
        shop.wait(lambda: shop.waiting(overruled))
        shop.say(refused, "no")
        shop.commit("dev", "touch gained")
        with shop.holding():
            for key in (approved, overruled):
                shop.say(key, "yes")
                shop.landing(key, "approved")
            shop.call("seat.pause", handle="dev")
            ada_says(overruled, STOP)
            upgrade(shop)
        assert_merged_once(shop, approved)
        for key in (plain, quoted):
            shop.text("approve", ids[key])
            assert_merged_once(shop, key)
        assert shop.call("workspace.consent", key=refused)[0]["refused_by"]
        assert shop.branch(refused)["state"] == "declined"
        assert not (
            shop.has("dev", "c.txt") or shop.has("dev", "e") or shop.branch(overruled)["approved"]
        )


def test_a_message_that_only_the_landing_had_still_holds_the_work_of_its_chat(old):
    with running({"dev": ASK | {"merge": "auto"}}, code=old) as shop:
        steps = (run("touch a"), "Half done.", "I wait.", *finished("touch b"))
        for text in (shop.task(*steps), STOP):
            shop.call("send", handle="dev", text=text, conversation="prices")
            shop.wait(lambda: not shop.call("inbox.peek", handle="dev"))
        upgrade(shop)
        shop.call("send", handle="dev", text="Go on", conversation="prices")
        shop.wait(lambda: not shop.call("inbox.peek", handle="dev"))
        (review,) = shop.wait(lambda: shop.call("workspace.review"))
        assert [one["text"] for one in review["words"]] == [STOP, "Go on"]
        assert not shop.has("dev", "a")


@pytest.mark.certifies(3552)
@pytest.mark.parametrize("command", ["crewlet approve", "crewlet automerge"])
def test_a_yes_that_the_release_has_copied_ends_when_its_comment_is_deleted(old, tmp_path, command):
    with on_github(tmp_path) as forge, working(forge, env=acts.hurried(old), merge="ask") as team:
        key, _, pull, head = opened(team)
        comment = forge.api("ada", "POST", f"issues/{pull}/comments", {"body": command})
        team.wait(lambda: command in team.comments(key))
        team.after_polls()
        team.use(HURRIED)
        team.restart()
        forge.server.delete_comment("ada", pull, comment["id"])
        team.after_polls()
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        assert "was edited or deleted" in str(team.call("workspace.review"))


def test_words_on_a_pull_request_still_hold_it_against_a_colleagues_review(old, tmp_path):
    with on_github(tmp_path) as forge, working(forge, env=acts.hurried(old)) as team:
        key, pull, head = acts.prepare(team)
        team.use(HURRIED)
        team.restart()
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        forge.approve("ada", pull)
        team.wait(lambda: forge.pull(pull)["merged"])
