"""Which comments and reviews merge a pull request on the real Gitea."""

# ruff: noqa: F401, F811 - fixtures and tests of other files
import pytest

from tests.features.landing.forge.rig import on_gitea
from tests.real.forges import gitea, gitea_server
from tests.stories.test_words_on_pulls import (
    test_a_refusal_in_a_comment_counts_while_ci_runs_and_no_review_ends_it,
    test_an_approving_review_with_words_needs_a_yes,
    test_an_approving_review_without_words_merges,
    test_assent_after_a_yes_ends_it,
    test_words_before_the_opening_stand_against_a_colleagues_review,
    test_words_in_its_chat_stand_against_a_colleagues_review,
    test_yes_and_approve_are_told_the_command_which_then_merges,
)


@pytest.fixture
def forge(tmp_path, gitea, page):
    """Only an admin's token learns that the reviewer, who has no role, may push."""
    with on_gitea(tmp_path, gitea, page) as rig:
        rig.api("ada", "PUT", "collaborators/fixer", {"permission": "admin"})
        yield rig
