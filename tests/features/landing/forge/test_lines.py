"""The line that a comment in a review names."""

from types import SimpleNamespace

import pytest

from crewlet.features.landing.forge import bot_reviews, issues
from tests.features.landing.forge.github import BOT
from tests.features.landing.forge.test_ci import with_client
from tests.features.landing.forge.test_rules import Story

pytestmark = pytest.mark.certifies(1570)


def test_a_bots_comment_names_the_line_of_the_file():
    async def act(rig, client):
        row = Story().landing
        for _ in range(row.pull.number - 1):
            rig.open_issue("ada", "Other")
        number = (await client.open_pull("work", "main", "Work", "")).number
        rig.request_changes("ada", number, "", [("other.py", 1, "A person's.")])
        rig.request_changes(BOT, number, "", [("app.py", 422, "It may be missing.")])
        people = SimpleNamespace(seat=lambda login: None)
        [review] = await bot_reviews.read(client, people, row, await client.all_reviews(number))
        assert review.text == "app.py:422: It may be missing."

    with_client(act)


@pytest.mark.parametrize(
    ("place", "named"),
    [
        ({"line": 422, "original_line": 400, "position": 5}, ", line 422"),
        ({"line": 422, "start_line": 420, "position": 5}, ", line 420-422"),
        ({"line": None, "original_line": 400, "position": 1}, ", line 400 of an earlier commit"),
        ({"line": 422, "side": "LEFT"}, ", line 422 before your change"),
        ({"line": 1, "position": 1, "subject_type": "file"}, ""),
        ({"line": None, "original_line": None, "position": 5}, ""),
        ({"position": 422, "original_position": 0}, ", line 422"),  # Gitea
        ({"position": 0, "original_position": 422}, ", line 422 before your change"),
    ],
)
def test_the_place_is_the_one_on_the_page(place, named):
    assert (
        issues.copied_text_of({"path": "a.py", "body": "No.", **place}) == f"On a.py{named}:\nNo."
    )
