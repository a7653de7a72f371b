"""The order and the ids of reviews and comments, on the real Gitea and on GitHub's double."""

# ruff: noqa: F401, F811 - fixtures of another file
import pytest

from tests.features.landing.checks.shop import claim
from tests.features.landing.forge.team import working
from tests.real.forges import forge, gitea, gitea_server, github
from tests.stories.test_latest_word import is_asked, next_second, opened


@pytest.mark.certifies(1314, 1315)
def test_a_comment_ends_an_approval_and_the_next_is_read_with_its_lines(forge):
    with working(forge, merge="ask") as team:
        key, _, pull, head = opened(team, claim(), "I wait.", claim(), "It is.", claim(), "Yes.")
        forge.approve("ada", pull)
        forge.comment("ada", pull, "Wait until Friday")
        team.after(key, 2)
        forge.status(head, "success")
        assert is_asked(team, key, pull)

        line = {"path": "a.txt", forge.line: 1, "body": "Is this the price?"}
        review = {"event": forge.approval, "body": "Fine if it is", "comments": [line]}
        forge.api("ada", "POST", f"pulls/{pull}/reviews", review)
        team.wait(lambda: "Is this the price?" in team.requests[key][-1])
        assert "Fine if it is" in team.requests[key][-1]
        team.after(key, 3)
        assert is_asked(team, key, pull)

        next_second(team)
        forge.approve("ada", pull)
        team.until_state(key, "done")
        assert team.work(key)["reason"] == "ada said yes"
