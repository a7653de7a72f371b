"""Today's code goes on with the formats that 0.5.0 has brought, as each release wrote them."""

# ruff: noqa: F401 - these tests run again, on the data of this file's `old`
import pytest

from tests.features.landing.checks.shop import claim, running, unclaimed, work
from tests.features.landing.checks.test_upgrade import ASK, assert_merged_once, offered
from tests.features.landing.forge.rig import HURRIED, on_github
from tests.features.landing.forge.team import working
from tests.released.checkout import (
    WITH_ALL_NAMES,
    WITH_CALLS,
    WITH_CLIENTS,
    WITH_HOSTS,
    WITH_INQUIRIES,
    WITH_REFLECTIONS,
    checkout,
)
from tests.stories.test_latest_word import is_asked, opened
from tests.upgrade.test_landings import (
    test_an_issue_keeps_its_item_and_its_pull_request,
    test_an_open_review_is_finished,
    test_half_a_merge_in_a_persons_checkout_is_made_whole,
    test_landings_merges_and_the_base_are_kept,
    upgrade,
)
from tests.upgrade.test_reasons import (
    AUTO,
    test_submitted_work_keeps_its_claim_its_yes_and_its_review,
    test_waiting_approved_and_failed_work_lands_once,
)

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(600)]


@pytest.fixture(
    scope="module",
    params=[WITH_CALLS, WITH_CLIENTS, WITH_HOSTS, WITH_INQUIRIES, WITH_REFLECTIONS, WITH_ALL_NAMES],
)
def old(request, tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("code"), request.param)


def hurried(code):
    return {"PYTHONPATH": f"{code / 'tests/forge/hurried'}:{code}"}


def test_an_ended_yes_stays_ended_and_the_status_comment_stays_one(old, tmp_path):
    with on_github(tmp_path) as forge, working(forge, env=hurried(old), **ASK) as team:
        key, issue, pull, head = opened(team, claim(), "It is right.")
        forge.approve("reviewer", pull)
        team.text("refuse", key, "Do not merge this")
        team.after(key, 2)

        team.use(HURRIED)
        team.restart()

        forge.status(head, "success")
        assert is_asked(team, key, pull)
        team.say(key, "yes")
        team.wait(lambda: "**Merged" in str(forge.comments(issue)))
        assert str(forge.comments(issue)).count("Pull request: #") == 1


def test_approved_pull_requests_keep_their_places_in_the_queue(old, tmp_path):
    strict = {"approvals": 1, "statuses": ["ci/test"], "strict": True}
    with (
        on_github(tmp_path) as forge,
        working(forge, protection=strict, env=hurried(old), **ASK) as team,
    ):
        keys = [team.file("dev", *work(f"touch {name}")) for name in "abcd"]
        for key in keys:
            team.ci(key)
        merged, first, *others = reversed(keys)
        forge.approve("ada", team.pull(merged))
        team.until_state(merged, "done")
        forge.approve("ada", team.pull(first))
        team.until_waits(first, "CI to start")
        for key in others:
            forge.approve("ada", team.pull(key))
            team.until_waits(key, "queue")

        team.use(HURRIED)
        team.restart()

        for key in (first, *others):
            team.ci(key)
            team.until_state(key, "done")
        added = forge.git("git log -4 --reverse --format= --name-only origin/main")
        assert added.split() == list("dcba")
        assert [len(team.requests[key]) for key in keys] == [4] * 4


def test_a_refusal_takes_a_pull_request_out_of_githubs_queue(old, tmp_path):
    with on_github(tmp_path) as forge, working(forge, env=hurried(old), **ASK) as team:
        forge.server.rules = [{"type": "merge_queue"}]
        key, _, pull, head = opened(team)
        forge.status(head, "success")
        team.say(key, "yes")
        team.until_waits(key, "merge queue")

        team.use(HURRIED)
        team.restart()

        team.after_reads(pull, 1)
        assert forge.server.queue == [(pull, head)]
        team.text("refuse", key)
        team.wait(lambda: forge.server.queue == [])
        assert forge.writes.count(f"PUT pulls/{pull}/merge-async") == 1


@pytest.mark.certifies(1317)
def test_only_what_still_has_a_reason_is_merged_after_the_upgrade(old):
    """Before 0.5.0, a new commit ended no claim."""
    with running({"dev": AUTO}, code=old) as shop:
        stands, ended = (offered(shop, name, state="review") for name in "ab")
        shop.commit("dev", "echo BUG > bad.txt")
        lapsed = offered(shop, "c", *unclaimed("echo more >> c.txt"))
        for key in (stands, ended):
            shop.say(key, "yes")
            shop.landing(key, "failed")
        shop.plans[ended] = [claim(), "It is right."]
        shop.text("refuse", ended)
        shop.after(ended, 2)

        upgrade(shop)
        shop.commit("dev", "rm bad.txt")

        assert_merged_once(shop, stands)
        shop.wait(lambda: shop.waiting(ended) and shop.waiting(lapsed))
        assert not shop.has("dev", "b.txt c.txt")
