"""Claims and yeses go from 0.4.0 to today's code."""

# ruff: noqa: F401, F811 - a fixture of another file
import os

import pytest

from tests.features.landing.checks.shop import claim, running, work
from tests.features.landing.checks.test_upgrade import ASK, assert_merged_once, offered
from tests.features.landing.forge.rig import HURRIED, on_github
from tests.features.landing.forge.team import working
from tests.upgrade.test_landings import old, upgrade

pytestmark = [
    pytest.mark.real,
    pytest.mark.long,
    pytest.mark.timeout(600),
    pytest.mark.certifies(1317),
]

AUTO = ASK | {"merge": "auto"}


def test_waiting_approved_and_failed_work_lands_once(old):
    with running({"dev": AUTO}, code=old) as shop:
        waiting, approved, failed = (offered(shop, name, state="review") for name in "abc")
        shop.commit("dev", "echo BUG > bad.txt")
        claimed = offered(shop, "d")
        shop.say(failed, "yes")
        shop.landing(failed, "failed")
        with shop.holding():
            shop.commit("dev", "rm bad.txt")
            shop.say(approved, "yes")
            shop.landing(approved, "approved")
            before = {key: len(asked) for key, asked in shop.requests.items()}
            upgrade(shop)
        shop.say(waiting, "yes")
        for key in (waiting, approved, failed, claimed):
            assert_merged_once(shop, key)
            assert len(shop.requests[key]) == before[key]


def test_submitted_work_keeps_its_claim_its_yes_and_its_review(old, tmp_path):
    hurried_old = {"PYTHONPATH": f"{old / 'tests/forge/hurried'}{os.pathsep}{old}"}
    with on_github(tmp_path) as forge, working(forge, env=hurried_old, **AUTO) as team:
        claims = {"a": "done", "b": "review", "c": "review"}
        keys = [team.hand_over(*work(f"touch {name}", claims[name]))[0] for name in claims]
        heads = [team.ci(key, "pending") for key in keys]
        team.text("approve", keys[1])
        forge.approve("ada", team.pull(keys[2]))

        team.use(HURRIED)
        team.restart()

        for head in heads:
            forge.status(head, "success")
        for key in keys:
            team.until_state(key, "done")
        assert len(forge.pulls()) == 3


def test_a_yes_stands_after_the_upgrade_unless_it_was_refused(old):
    with running({"dev": AUTO}, code=old) as shop:
        stands, ended = (offered(shop, name, state="review") for name in "ab")
        shop.commit("dev", "echo BUG > bad.txt")
        for key in (stands, ended):
            shop.say(key, "yes")
            shop.landing(key, "failed")
        shop.plans[ended] = [claim(), "It is right."]
        shop.text("refuse", ended)
        shop.after(ended, 2)

        upgrade(shop)
        shop.commit("dev", "rm bad.txt")

        assert_merged_once(shop, stands)
        shop.wait(lambda: shop.waiting(ended))
        assert not shop.has("dev", "b.txt")
