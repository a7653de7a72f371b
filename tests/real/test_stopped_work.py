"""Stops on the real Gitea, with each setting of `merge` and of the protection."""

# ruff: noqa: F401, F811 - fixtures and tests of other files
import pytest

from tests.features.landing.checks.shop import claim
from tests.features.landing.forge.rig import HURRIED, on_gitea
from tests.features.landing.forge.team import working
from tests.real.forges import gitea, gitea_server
from tests.released.checkout import checkout
from tests.stories import test_stopped_work as stories
from tests.stories.test_latest_word import is_asked
from tests.stories.test_stopped_work import (
    test_a_chased_agent_cannot_end_a_hold,
    test_a_hold_outlasts_a_closing,
    test_a_hold_that_comes_with_the_reopening_counts,
    test_a_refusal_holds_against_the_only_commenter,
    test_a_requested_change_needs_only_the_next_review,
    test_the_first_approve_after_the_chases_question_merges,
)
from tests.upgrade.test_latest_formats import hurried

RELEASE_0_6_1 = "5837f805"


@pytest.fixture
def forge(tmp_path, gitea, page):
    """Only an admin's token learns that the reviewer, who has no role, may push."""
    with on_gitea(tmp_path, gitea, page) as rig:
        rig.api("ada", "PUT", "collaborators/fixer", {"permission": "admin"})
        yield rig


@pytest.fixture(params=["ask-protected", "auto-free"])
def keys(request):
    merge, main = request.param.split("-")
    return {"merge": merge} | ({"protection": {"approvals": 1}} if main == "protected" else {})


@pytest.mark.parametrize("claims", [False, True], ids=["rests", "claims"])
def test_work_that_a_release_has_held_goes_on(forge, tmp_path_factory, claims):
    old = checkout(tmp_path_factory.mktemp("code"), RELEASE_0_6_1)
    with working(forge, env=hurried(old), **stories.SOON) as team:
        key, pull = stories.held(team, "It waits for 1.4.", claim(), "It is finished.")
        stories.chase_of(team, key)
        team.use(HURRIED)
        team.restart()
        if claims:
            forge.comment("ada", pull, "Is it finished?")
            team.until_state(key, "review")
        stories.review(team, pull)
        assert not claims or is_asked(team, key, pull)
        stories.merges_only_as_told(team, key, pull)
