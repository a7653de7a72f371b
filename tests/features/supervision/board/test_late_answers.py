"""A turn that goes on weeks after its start still answers on its item."""

from datetime import timedelta

import pytest

from crewlet.features.work.tracker.answers import ItemComments
from tests.features.supervision.board.team import in_team

pytestmark = pytest.mark.slow


def test_an_answer_is_posted_once_although_its_turn_began_29_days_ago():
    async def story(team):
        await team.new(project="ENG")
        node = team.first.node
        comments = ItemComments(node.state_logs, lambda: node.company)
        since = node.state_logs.clock.now() - timedelta(days=29.5)
        for _ in range(2):
            await comments.answer("dev", "ENG-1", "It is done.", "marker", since, ["turn"])
        assert (await team.said()).count(("dev", "It is done.")) == 1

    in_team(story)
