"""A notice about an item outlasts the node that should have sent it."""

from asyncio import sleep

import pytest

from tests.features.supervision.report.night import NOTIFY, play
from tests.features.work.wakes.scene import seat

pytestmark = pytest.mark.slow


@pytest.mark.certifies(871)
@pytest.mark.parametrize("end", ["crash", "stop"])
@pytest.mark.parametrize("need", [{"assignee": "code", "ask": "ada"}, {"assignee": "ada"}])
def test_an_unsent_notice_arrives_once(end, need):
    async def test(night):
        night.status = 503
        await night.new(by=seat("code"), **need)
        for successor in ("n2", "n3"):
            if end == "crash":
                night.first.node.broker.crash()
            await night.replace_node(successor)
            night.status = 200
            await sleep(70)
            assert len(night.texts("change")) == 1
        await sleep(70)
        assert len(night.texts("change")) == 1

    play(test, more=NOTIFY)
