"""An agent program that was held skips a schedule's stale tasks."""

# ruff: noqa: F811 - fixtures of another file
from datetime import UTC, datetime

import pytest

from crewlet import topics
from crewlet.features.work.schedule import events
from crewlet.features.work.schedule.dispatches import Dispatch, key_of
from crewlet.features.work.schedule.fires import Fire
from tests.agents.programs.company import until
from tests.doubles import Failure
from tests.real.test_programs import WITHIN_S, in_loop, model, name, start  # noqa: F401


@pytest.mark.certifies(2020)
@in_loop
async def test_a_try_with_a_refused_key_does_not_count_as_begun(start, model):
    async def fire_at(hour):
        fire = Fire(*acme.company.schedules, datetime(2024, 2, 29, hour, tzinfo=UTC))
        now = datetime.now(UTC)
        key = key_of(fire, "dev")
        claim = Dispatch(key=key, label=fire.label, target="dev", at=now, due=now, node="n")
        await acme.node.queue.publish(topics.inbox("dev"), events.task(fire, claim))

    async def answered():
        (row,) = await acme.ask("schedule.ls")
        return [one["label"] for one in row["results"] if one["answer"] == "Done."]

    async with start(schedules=[{"name": "poll", "cron": "0 1-3 29 2 *", "text": "look"}]) as acme:
        model.script = [Failure(401, "invalid x-api-key")] * 50
        await fire_at(1)
        await acme.held(WITHIN_S)
        await fire_at(2)
        await fire_at(3)
        model.script = ["Done."]
        await acme.ask("seat.release", handle="dev", reason="setup")
        assert await until(answered, WITHIN_S) == ["2024-02-29T03:00+00:00"]
    assert "skipped: 2024-02-29T01:00+00:00, 2024-02-29T02:00+00:00" in model.requests[-1]
