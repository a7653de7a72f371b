"""Today's code goes on with the formats that 0.5.0 has brought, as that version wrote them."""

# ruff: noqa: F401 - these tests run again, on the data of this file's `old`
import subprocess
import sys

import pytest

from tests.checks.shop import claim
from tests.checks.test_upgrade import ASK
from tests.forge.rig import HURRIED, on_github
from tests.forge.team import working
from tests.released.checkout import LAST_RELEASE, ROOT, checkout, environment
from tests.stories.test_latest_word import is_asked, opened
from tests.upgrade.test_named_tasks import PROGRAM
from tests.upgrade.test_reasons import (
    test_submitted_work_keeps_its_claim_its_yes_and_its_review,
    test_waiting_approved_and_failed_work_lands_once,
)

pytestmark = [pytest.mark.real, pytest.mark.long, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def old(tmp_path_factory):
    return checkout(tmp_path_factory.mktemp("code"), LAST_RELEASE)


def test_an_ended_yes_stays_ended_and_the_status_comment_stays_one(old, tmp_path):
    hurried_old = {"PYTHONPATH": f"{old / 'tests/forge/hurried'}:{old}"}
    with on_github(tmp_path) as forge, working(forge, env=hurried_old, **ASK) as team:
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


def test_a_named_task_keeps_its_answer(old, tmp_path):
    def answer(code, release):
        program = PROGRAM % "print(await node.request('dev', 'a', id='a'))"
        command = [sys.executable, "-c", program, release]
        return subprocess.check_output(command, cwd=tmp_path, env=environment(code), text=True)

    assert answer(old, "old") == answer(ROOT, "new") == "a by old\n"
