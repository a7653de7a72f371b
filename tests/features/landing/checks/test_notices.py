"""What the notice of a request to merge shows of people's objections."""

import pytest

from crewlet.features.approvals.wording import notice
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine import inputs
from tests.features.landing.checks.exploration import finding
from tests.features.landing.checks.test_acts import BOB, GOAL, on_board
from tests.features.landing.checks.test_controller import controller_of, offer


@pytest.mark.certifies(3001)
def test_a_long_comment_pushes_no_short_one_out_of_a_notice():
    async def test(board):
        landing = await offer(board.team)
        await board.say(GOAL, "Round the prices. " * 200)
        await board.say(GOAL, "Do not merge before Friday", BOB)
        consent = await read_consent(board.host, landing, exact=True)
        passed = inputs.Passed(finding("passed", "1"), "ask", in_turn=True, consent=consent)
        landing = await controller_of(board.team).apply(landing, passed)
        run = await board.host.runs.get("dev", landing.request)
        assert "Do not merge before Friday" in notice(run, run.request, in_conversation=True)

    on_board(test, "ask")
