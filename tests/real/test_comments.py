"""Ordinary comments on the real Gitea, where a member's token does not learn who may push."""

# ruff: noqa: F401, F811 - fixtures and tests of other files
import pytest

from tests.features.landing.forge.rig import on_gitea
from tests.real.forges import gitea, gitea_server
from tests.stories import test_comments
from tests.stories.test_comments import (
    test_a_go_ahead_during_ci_and_courtesy_merge_without_a_turn,
    test_thanks_after_a_discussion_and_an_approval_end_nothing,
    test_the_pull_request_shows_the_step_that_merges_it,
)


@pytest.fixture
def forge(tmp_path, gitea, page):
    with on_gitea(tmp_path, gitea, page) as rig:
        yield rig


@pytest.mark.certifies(1504)
def test_a_colleague_without_a_role_stops_a_merge(forge):
    test_comments.test_a_person_who_may_be_a_writer_stops_a_merge(forge, "review")
