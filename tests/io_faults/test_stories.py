"""Each story reaches its end and leaves nothing behind, whichever call fails."""

from functools import cache

import pytest

from tests.io_faults.calls import Fault, faults_of
from tests.io_faults.stories import STORIES
from tests.io_faults.world import play

PARTS = 60
"""A case has every 60th fault of a story, so the first case is a sample of the whole story."""


@cache
def faults_in(story: str) -> list[Fault]:
    """A run without a fault tells which calls the story makes today."""
    return faults_of(play(STORIES[story]).made)


@pytest.mark.certifies(2759)
@pytest.mark.sampled(every=PARTS)
@pytest.mark.parametrize(("story", "part"), [(one, n) for one in STORIES for n in range(PARTS)])
def test_a_story_outlasts_the_failure_of_any_call(story, part):
    for fault in faults_in(story)[part::PARTS]:
        try:
            assert play(STORIES[story], fault).failures, "the call was not made again"
        except Exception as error:
            error.add_note(f"to see the log: python -m tests.io_faults {story} {fault}")
            raise
