"""One delivery can carry several changes, as when a closed item unblocks another."""

import msgspec
import pytest

from actors.delivery import Ack, Nak
from actors.ports import Unavailable
from crewlet import topics
from crewlet.sources.native import TRACKER, Change, Delivery
from tests.inbound.test_router import delivery, with_router


def change(key, to):
    return Change(
        conversation=f"tracker:{key}",
        event_type="item.changed",
        subject=key,
        text=key,
        to={to: "assigned"},
    )


@pytest.mark.parametrize(("failing", "other"), [("dev", "ops"), ("ops", "dev")])
def test_a_wake_that_fails_is_tried_again_whichever_change_it_belongs_to(failing, other):
    changes = (change("ENG-1", "dev"), change("ENG-2", "ops"))
    body = msgspec.json.encode(Delivery(position="1:1", changes=changes))
    event = delivery(vendor=TRACKER, raw=body)

    async def play(rig):
        publish = rig.bench.queue.publish

        async def all_but_one(topic, *args, **options):
            if topic == topics.inbox(failing):
                raise Unavailable("down")
            return await publish(topic, *args, **options)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(rig.bench.queue, "publish", all_but_one)
            assert isinstance(await rig.route(event), Nak)
        assert await rig.waiting() == {other: 1}
        assert await rig.route(event) == Ack()
        assert await rig.waiting() == {"dev": 1, "ops": 1}

    with_router(play)
