"""The yeses, requests and comments of 6e93fe80 open under the rule that consent is an act."""

import pytest

from crewlet.features.approvals.wording import STILL_OPEN
from crewlet.features.landing.checks.machine.sentences import MOVED
from tests.features.landing.checks.shop import FINISH, PUSH, run, running, work
from tests.features.landing.checks.test_upgrade import ASK, assert_merged_once, offered
from tests.features.landing.forge.rig import HURRIED, on_github
from tests.features.landing.forge.team import working
from tests.released.checkout import WITH_ALL_NAMES, checkout
from tests.stories.test_comments import hide_rights
from tests.stories.test_latest_word import is_asked
from tests.upgrade.test_comments import AGAIN, as_ada
from tests.upgrade.test_landings import upgrade
from tests.upgrade.test_latest_formats import hurried

pytestmark = [
    pytest.mark.real,
    pytest.mark.long,
    pytest.mark.timeout(600),
    pytest.mark.certifies(2557),
]

YES = "crewlet approve"


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("code"), WITH_ALL_NAMES)


def test_a_yes_and_open_requests_stay_valid(old):
    with running({"dev": ASK, "careful": ASK | {"approve": ["push"]}}, code=old) as shop:
        ada_says = as_ada(shop)
        approved, waiting = (offered(shop, name, *AGAIN) for name in "ab")
        calling = shop.file("careful", run("touch c"), PUSH, "Pushed.")
        shop.wait(lambda: shop.waiting(calling))
        shop.commit("dev", "touch gained")
        with shop.holding():
            ada_says(approved, "yes")
            shop.landing(approved, "approved")
            upgrade(shop)
        assert_merged_once(shop, approved)

        ada_says(calling, "yes")
        shop.wait(lambda: STILL_OPEN in str(shop.comments(calling)))
        shop.after(calling, 2)
        for key in (waiting, calling):
            ada_says(key, YES)
        assert_merged_once(shop, waiting)
        shop.wait(lambda: "Pushed." in str(shop.comments(calling)))
        assert shop.branch(calling)["head"]


def test_earlier_words_count_and_a_landing_learns_its_chat(old):
    with running({"dev": ASK | {"merge": "auto"}}, code=old) as shop:
        key = shop.file("dev", "I begin soon.", "Noted.", *work("touch a"))
        shop.after(key)
        as_ada(shop)(key, "Please wait")
        shop.after(key, 2)
        task = shop.task(run("touch b"), PUSH, "Pushed.", FINISH, "Finished.")
        shop.call("send", handle="dev", text=task, conversation="prices")
        shop.wait(lambda: len(shop.call("events", type="agent_turn_completed")) == 3)
        upgrade(shop)

        shop.write("work.set", key=key, state="doing")
        why = shop.wait(lambda: shop.waiting(key))[0]["check"]
        assert MOVED in why and "Before that, ada wrote too." in why
        shop.call("send", handle="dev", text="Finish it", conversation="prices")
        shop.wait(lambda: len(shop.call("events", type="agent_turn_completed")) == 5)
        assert not shop.has("dev", "b")


def test_a_review_with_words_and_an_unknown_persons_yes_need_a_new_yes(old, tmp_path):
    with on_github(tmp_path) as forge, working(forge, env=hurried(old)) as team:
        forge.fault = hide_rights
        keys = [team.hand_over(*work(f"touch {name}"), *AGAIN)[0] for name in "abc"]
        worded, unknown, plain = keys
        heads = [team.ci(key, "pending") for key in keys]
        forge.comment("reviewer", team.pull(unknown), "yes")
        forge.approve("ada", team.pull(worded), "Fine, once the release is out")
        forge.approve("ada", team.pull(plain), "LGTM")
        team.after(worded, 2)
        team.wait(lambda: team.work(worded)["approved"] and team.work(plain)["approved"])

        team.use(HURRIED)
        team.restart()

        for head in heads:
            forge.status(head, "success")
        team.until_state(plain, "done")
        for key in (worded, unknown):
            assert is_asked(team, key, team.pull(key))
