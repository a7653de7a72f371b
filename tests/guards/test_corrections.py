"""Which comments an agent must have read before its work is merged."""

import pytest
from msgspec.structs import replace

from crewlet.features.landing.checks.people.holds import HoldFinder
from tests.features.landing.checks.test_controller import controller_of, in_shop, offer
from tests.features.work.wakes.scene import ADA, seat

COLLEAGUE = replace(seat("lead"), turn="t1")


@pytest.mark.parametrize(
    ("by", "text", "ask", "holds"),
    [
        (ADA, "@ops this must not drop the table", {}, True),
        (ADA, "May this drop the table?", {"ask": "ops"}, True),
        (COLLEAGUE, "This must not drop the table", {}, True),
        (COLLEAGUE, "@ops @Dev this must not drop the table", {}, True),
        (COLLEAGUE, "@ops this must not drop the table", {}, False),
        (COLLEAGUE, "May this drop the table?", {"ask": "ops"}, False),
    ],
)
def test_no_work_is_merged_over_a_persons_correction_to_another_seat(by, text, ask, holds):
    async def test(team):
        await team.first.ask("seat.pause", handle="ops")
        row = await offer(team)
        await team.comment(text, by=by, wait_s=0, **ask)
        assert (
            bool(await HoldFinder(controller_of(team).host, "dev", exact=True).first_hold(row))
            == holds
        )

    in_shop(test)
