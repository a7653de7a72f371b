"""The handlers of the guide's "Outside effects", as they are printed."""

import re
from pathlib import Path
from types import SimpleNamespace

from crewlet import Suspend, Turn
from tests.turns.durable.shop import play

GUIDE = Path(__file__).parents[3] / "docs/guide/handlers.md"


def printed(number, shop):
    section = GUIDE.read_text().split("## Outside effects")[1]
    names = {
        "Turn": Turn,
        "Suspend": Suspend,
        "shop": SimpleNamespace(find=lambda text: {"id": text}),
        "managers": SimpleNamespace(ask=lambda order, request_id: order["id"]),
        "billing": SimpleNamespace(
            refund=lambda id, idempotency_key: shop.effect(id)(idempotency_key)
        ),
    }
    exec(re.findall(r"(?s)```python\n(.*?)```", section)[number], names)
    return names["work"]


def test_one_refunds_at_once_and_the_other_only_after_a_yes():
    async def handler(shop, turn):
        return await printed(int(turn.seat.handle == "dev"), shop)(turn)

    async def test(shop):
        node = shop.far
        assert await node.request("ops", "7") == "Order 7 is refunded."
        for id in ("yes", "no", "silent"):
            await node.send("dev", id, id=id)
        await shop.reaches("silent", "running", "waits for the run silent")
        for id in ("yes", "no"):
            await node.runs.completed("dev", id, id)
        await shop.later(4)
        answers = [(await shop.far.status("dev", id)).answer for id in ("yes", "no", "silent")]
        assert answers == ["Refunded.", *["The refund was not approved."] * 2]
        assert shop.calls == {"7": 1, "yes": 1}

    play(handler, test)
