"""A node is off for over a month while people act on the real Gitea. A month lasts 20 seconds."""

# ruff: noqa: F401, F811 - fixtures of other files
import time

import pytest

from tests.features.landing.forge.rig import HURRIED
from tests.features.landing.forge.team import working
from tests.real.forges import gitea, gitea_server
from tests.real.test_stopped_work import forge
from tests.released.checkout import checkout
from tests.stories.test_latest_word import is_asked, next_second, opened
from tests.upgrade.test_latest_formats import hurried

RELEASE_0_9_0 = "1e9dec5c"
MONTH_S = 20
SHORT_MONTH = f"""
    poller.POLLS = poller.Bucket(poller.POLLS.name, age_s={MONTH_S})
    poller.OVERLAP_S = {MONTH_S / 10}
"""
"""Makes the cursor of that release expire in such a month."""
STOP = "Do not merge this. It breaks billing."


@pytest.mark.parametrize("merge", ["ask", "auto"])
@pytest.mark.parametrize("has_cursor", [True, False], ids=["cursor", "no cursor"])
@pytest.mark.certifies(2402, 2607)
def test_nothing_merges_against_what_people_did_meanwhile(
    forge, tmp_path_factory, merge, has_cursor
):
    env = {"FORGE_MONTH_S": str(MONTH_S)}
    if not has_cursor:
        old = checkout(tmp_path_factory.mktemp("code"), RELEASE_0_9_0)
        with (old / "tests/forge/hurried/sitecustomize.py").open("a") as file:
            file.write(SHORT_MONTH)
        env |= hurried(old)
    with working(forge, merge=merge, env=env) as team:
        objected, closed, wanted = works = [opened(team) for _ in range(3)]
        forge.comment("ada", wanted[1], "Thanks!")
        team.wait(lambda: said(team, wanted[0], "Thanks!"))
        team.after_polls()  # the node notes a copy only after it has written it
        team.stop()

        for _, _, pull, head in works:
            forge.status(head, "success")
            if merge == "ask":
                forge.approve("reviewer", pull)
        next_second(team)
        forge.comment("ada", objected[2], STOP)
        forge.edit_issue("ada", closed[1], state="closed")
        forge.label("ada", forge.open_issue("ada", "New work"), "crewlet")
        time.sleep(MONTH_S * (100 if has_cursor else 35) / 30)
        team.use(HURRIED)
        team.start()

        assert is_asked(team, objected[0], objected[2])
        team.wait(lambda: forge.pull(closed[2])["state"] == "closed")
        assert not forge.pull(closed[2])["merged"]
        assert team.item(closed[0])["state"] == "dropped"
        team.until_state(wanted[0], "done")
        assert STOP in team.requests[objected[0]][-1]
        assert (said(team, objected[0], STOP), said(team, wanted[0], "Thanks!")) == (1, 1)
        assert len(team.filed()) == 4
        assert ("forge_cursor_missing" in team.log.read_text()) != has_cursor
        forge.comment("ada", objected[2], "crewlet approve")
        team.until_state(objected[0], "done")


@pytest.mark.certifies(2402)
def test_an_approve_that_was_not_read_for_a_month_is_no_yes(forge):
    with working(forge, merge="ask", env={"FORGE_MONTH_S": str(MONTH_S)}) as team:
        key, _, pull, head = opened(team)
        forge.status(head, "success")
        assert is_asked(team, key, pull)
        team.stop()
        forge.comment("ada", pull, "crewlet approve")
        time.sleep(MONTH_S * 35 / 30)
        team.start()
        team.wait(lambda: said(team, key, "crewlet approve"))
        assert is_asked(team, key, pull)
        team.wait(lambda: "omment `crewlet approve` to merge." in forge.comments(pull)[-1])
        forge.comment("ada", pull, "crewlet approve")
        team.until_state(key, "done")


def said(team, key, text):
    return [one["text"] for one in team.item(key)["comments"]].count(text)
