"""Holds and reviews on the real Gitea, whose main needs an approval."""

# ruff: noqa: F401, F811 - fixtures and tests of other files
import pytest

from tests.real.forges import gitea, gitea_server
from tests.real.test_comments import forge
from tests.stories import test_consent
from tests.stories.test_consent import (
    test_a_reviewer_is_told_when_the_turn_ends_without_a_reply,
    test_the_node_does_not_void_the_approval_that_its_advice_needs,
)


@pytest.mark.certifies(1535)
@pytest.mark.parametrize("steps", [[test_consent.SET_BACK], []], ids=["set-back", "only-said"])
def test_a_colleagues_review_lifts_no_hold(forge, steps):
    """Only an admin's token learns that the reviewer, who has no role, may push."""
    forge.api("ada", "PUT", "collaborators/fixer", {"permission": "admin"})
    test_consent.test_a_colleagues_review_lifts_no_hold(forge, steps)
