"""Only the states of a review that are known to be no verdict leave an approval standing."""

import pytest

from crewlet.features.landing.forge.vendors.client import Forge


@pytest.mark.parametrize(
    ("state", "approves"),
    [
        *((state, True) for state in ("COMMENTED", "COMMENT", "PENDING", "APPROVED")),
        *((state, False) for state in ("CHANGES_REQUESTED", "REQUEST_CHANGES", "VETOED", "")),
    ],
)
def test_a_review_in_an_unknown_state_counts_as_a_request_for_changes(state, approves):
    listed = [{"state": one, "user": {"login": "ada"}} for one in ("APPROVED", state)]
    assert [review.approves for review in Forge.verdicts_in(listed)] == [approves]
