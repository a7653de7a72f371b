"""A fire that 0.9.1 has sent, and whose node died before it saved its state, is not sent again."""

from datetime import timedelta

import msgspec
import pytest

from crewlet.broker.coordination.store import FIRES
from crewlet.features.work.schedule.dispatches import key_for
from crewlet.features.work.schedule.upgrade import COPY_DISPATCHES
from tests.features.work.schedule.schedule_bench import in_a_world
from tests.features.work.schedule.test_late_fires import COMPANY, FIRST, MINUTE, work
from tests.upgrade.steps import run_step

LABEL = "2026-06-01T09:00+00:00"


@pytest.mark.quick
@pytest.mark.parametrize(("is_done", "labels"), [(True, []), (False, [LABEL])])
def test_an_old_claim_outlasts_its_two_days(is_done, labels):
    async def play(world):
        store = (await work(world, FIRST - MINUTE)).client.store
        await world.until(FIRST + MINUTE)
        key = key_for(world.company.schedules[0].id, LABEL, "dev")
        old = {"key": key, "label": LABEL, "target": "dev", "at": FIRST, "node": "n"}
        await store.put(FIRES, key, msgspec.json.encode(old | {"done": is_done, "kept": True}))
        await store.put(FIRES, "broken", b"[")
        for _ in range(2):
            await run_step(COPY_DISPATCHES, store)
        await world.until(FIRST + timedelta(days=9))
        await work(world, world.now() + MINUTE)
        assert await world.labels() == labels

    in_a_world(COMPANY, FIRST - 2 * MINUTE, play)
