"""Which posts a Mattermost account has missed."""

import pytest

from crewlet.web.mattermost_history import Position, missed_posts
from tests.guards.virtual import virtual


class Channel:
    """A server with one channel, whose posts have their times as ids."""

    def __init__(self, *times, listed_at):
        self.posts = [{"id": str(at), "create_at": at} for at in sorted(times, reverse=True)]
        self.listed_at = listed_at

    async def channels(self):
        return [{"id": "town", "last_post_at": self.listed_at}]

    async def page(self, channel_id, before):
        return self.posts


@pytest.mark.parametrize(
    ("recent", "listed_at", "missed"),
    [({"40": 40}, 40, ["20", "30"]), ({"30": 30}, 40, ["20", "40"]), ({}, 30, ["20", "30"])],
    ids=["the newest was heard", "one between was heard", "one came during the fetch"],
)
@virtual
async def test_a_post_that_needs_no_fetch_hides_no_older_one(recent, listed_at, missed):
    found = await missed_posts(Channel(10, 20, 30, 40, listed_at=listed_at), Position(10, recent))
    assert ([post["id"] for post, _ in found.posts], found.gaps) == (missed, [])
