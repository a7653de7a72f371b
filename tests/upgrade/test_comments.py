"""Work that waits in the data of 0.5.0 goes on, and its comments are not read anew as a yes."""

import re
from functools import partial

import httpx2
import pytest

from tests.features.landing.checks.shop import claim, running, work
from tests.features.landing.checks.test_upgrade import ASK, assert_merged_once, offered
from tests.features.landing.forge.rig import HURRIED, on_github
from tests.features.landing.forge.team import working
from tests.released.checkout import WITH_CALLS, checkout
from tests.stories.test_latest_word import is_asked
from tests.upgrade.test_landings import upgrade

pytestmark = [
    pytest.mark.real,
    pytest.mark.long,
    pytest.mark.timeout(600),
    pytest.mark.certifies(1317),
]

AGAIN = (claim(), "It is ready.")

HANG_AFTER_VERDICT = """
if "up" in sys.orig_argv:
    import asyncio

    from crewlet.features.approvals import answers

    async def decide_and_hang(*arguments, decide=answers.decide):
        await decide(*arguments)
        await asyncio.Event().wait()

    answers.decide = decide_and_hang
"""


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("code"), WITH_CALLS)


@pytest.fixture(scope="module")
def never_acks(tmp_path_factory):
    """0.5.0, which hangs between storing a verdict and acking its message."""
    code = checkout(tmp_path_factory.mktemp("code"), WITH_CALLS)
    with (code / "sitecustomize.py").open("a") as file:
        file.write(HANG_AFTER_VERDICT)
    return code


def as_ada(shop):
    """Return a function that comments on an item."""
    [token] = shop.call("token.create", name="ada", role="operator")
    return partial(comment, shop, token["token"])


def comment(shop, token, key, text, **changes):
    *_, site = re.findall(r"(?m)^dashboard +(\S+)", shop.log.read_text())
    url = f"{site}/work/{key}"
    headers = {"Authorization": f"Bearer {token}"}
    with httpx2.Client(headers=headers, trust_env=False, timeout=60) as client:
        if changes:
            sent = client.patch(url, json={"comment": text, **changes})
        else:
            sent = client.post(f"{url}/comments", json={"text": text})
    assert sent.is_success, sent.text


def test_comments_on_items(old):
    with running({"dev": ASK}, code=old) as shop:
        ada_says = as_ada(shop)
        handled, waiting, approved = (offered(shop, name, *AGAIN) for name in "abc")
        ada_says(handled, "LGTM, merge it")
        shop.after(handled, 2)
        shop.commit("dev", "touch gained")
        with shop.holding():
            ada_says(approved, "yes")
            shop.landing(approved, "approved")
            before = {key: len(asked) for key, asked in shop.requests.items()}
            upgrade(shop)
            ada_says(approved, "Thanks!")

        assert_merged_once(shop, approved)
        ada_says(waiting, "crewlet approve")
        assert_merged_once(shop, waiting)
        assert shop.branch(handled)["state"] == "waiting"

        ada_says(handled, "crewlet approve")
        assert_merged_once(shop, handled)
        assert {key: len(asked) for key, asked in shop.requests.items()} == before


@pytest.mark.certifies(1508)
@pytest.mark.parametrize(("text", "state"), [("yes", "approved"), ("no", "declined")])
def test_an_answer_that_was_taken_but_not_acked_starts_no_turn(never_acks, text, state):
    with running({"dev": ASK}, code=never_acks) as shop:
        ada_says = as_ada(shop)
        key = offered(shop, "a", *AGAIN)
        before = len(shop.requests[key])
        shop.commit("dev", "touch gained")
        with shop.holding():
            ada_says(key, text)
            shop.landing(key, state)
            upgrade(shop)
            skips = partial(shop.call, "events", type="turn_trigger_skipped", last=20)
            shop.wait(lambda: skips() or len(shop.requests[key]) > before)

        if text == "no":
            ada_says(key, "crewlet approve")
        assert_merged_once(shop, key)
        assert len(shop.requests[key]) == before


def test_a_change_that_came_with_a_stored_no_still_gets_its_turn(never_acks):
    with running({"dev": ASK}, code=never_acks) as shop:
        ada_says = as_ada(shop)
        key = offered(shop, "a", *AGAIN)
        before = len(shop.requests[key])
        ada_says(key, "no", title="Other work")
        shop.landing(key, "declined")
        upgrade(shop)
        shop.wait(lambda: "Other work" in "".join(shop.requests[key][before:]))


def test_comments_on_pull_requests(old, tmp_path):
    hurried_old = {"PYTHONPATH": f"{old / 'tests/forge/hurried'}:{old}"}
    with on_github(tmp_path) as forge, working(forge, env=hurried_old, **ASK) as team:
        keys = [team.hand_over(*work(f"touch {name}"), *AGAIN)[0] for name in "abcd"]
        early, asked, thanked, approved = keys
        heads = {key: team.ci(key, "success" if key == asked else "pending") for key in keys}
        team.wait(lambda: team.waiting(asked))
        for key in (thanked, approved):
            forge.approve("ada", team.pull(key))
            team.wait(lambda key=key: team.work(key)["approved"])
        handled = {early: "LGTM, merge it", asked: "Yes, please merge.", thanked: "Thanks!"}
        for key, text in handled.items():
            forge.comment("ada", team.pull(key), text)
        for key in handled:
            team.after(key, 2)
            team.wait(lambda key=key: not team.work(key)["approved"])
        before = {key: len(team.requests[key]) for key in keys}

        team.use(HURRIED)
        team.restart()

        for head in heads.values():
            forge.status(head, "success")
        team.until_state(approved, "done")
        for key in handled:
            assert is_asked(team, key, team.pull(key)), handled[key]
            forge.comment("ada", team.pull(key), "crewlet approve")
        for key in keys:
            team.until_state(key, "done")
            assert forge.writes.count(f"PUT pulls/{team.pull(key)}/merge") == 1
        assert len(forge.pulls()) == len(keys)
        assert {key: len(team.requests[key]) for key in keys} == before
