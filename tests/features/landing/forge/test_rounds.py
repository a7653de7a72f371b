"""How often red CI goes back to the agent, on a whole node."""

import pytest

from tests.features.landing.checks.shop import work
from tests.features.landing.forge.team import working
from tests.stories.test_pull_requests import forge

__all__ = ["forge"]

pytestmark = pytest.mark.real


@pytest.mark.certifies(1047)
def test_a_persons_comment_restarts_the_rounds(forge):
    with working(forge, check_retries=1) as team:
        tries = [step for number in range(1, 5) for step in work(f"echo {number} > a.txt")]
        key, issue = team.hand_over(*tries)
        forge.status(team.ci(key, "pending"), "failure", "not 1")
        team.ci(key, "pending")
        forge.comment("ada", issue, "Try 3.")
        forge.status(team.ci(key, "pending"), "failure", "not 3")
        team.ci(key)
        team.say(key, "yes")  # after a comment, `auto` asks
        team.until_state(key, "done")
        assert team.on_main("a.txt") == "4"
