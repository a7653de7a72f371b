"""A disabled person on the real Gitea, who may still comment and may no longer push."""

# ruff: noqa: F401, F811 - fixtures of other files
import pytest

from tests.real.forges import gitea, gitea_server
from tests.real.test_comments import forge
from tests.stories import test_leaving


@pytest.mark.certifies(2040)
@pytest.mark.parametrize("token", ["write", "admin"])
@pytest.mark.parametrize(
    "story",
    [
        test_leaving.test_their_approve_merges_only_once_they_are_enabled,
        test_leaving.test_their_request_for_changes_still_holds,
    ],
)
def test_a_disabled_person(forge, story, token):
    """Only an admin's token learns who may push."""
    forge.api("ada", "PUT", "collaborators/fixer", {"permission": token})
    forge.api("ada", "PUT", "collaborators/reviewer", {"permission": "read"})
    story(forge, "reviewer")
