"""A dismissed review is neither a yes nor a request for changes. In virtual time."""

from asyncio import sleep

import pytest

from tests.features.landing.forge.scene import played
from tests.features.landing.forge.test_following import submit

pytestmark = [pytest.mark.quick, pytest.mark.certifies(1652)]


@pytest.mark.parametrize(
    "dismissal", [{"state": "DISMISSED"}, {"dismissed": True}], ids=["github", "gitea"]
)
def test_a_dismissed_approval_merges_nothing_and_stops_no_other(dismissal):
    async def story(scene, forge):
        forge.server.rules = [{"type": "merge_queue"}]
        await submit(scene, why_needs_person="it changes the check")
        forge.protect(approvals=0)
        await sleep(30)
        forge.approve("reviewer", 1)
        forge.server.reviews[1][-1] |= dismissal
        await sleep(200)
        assert not forge.server.queue

        forge.approve("ada", 1)
        await sleep(200)
        assert forge.server.queue

    played(story)
