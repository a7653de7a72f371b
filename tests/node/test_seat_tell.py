"""`seat tell` on whole nodes in virtual time."""

import asyncio

import pytest

from crewlet.events import types
from crewlet.turns.notes.inbox import MAX_WAITING

from .operated import on_nodes
from .test_stop_running import flat, placed

pytestmark = pytest.mark.certifies(169)


def test_a_note_sent_on_another_node_is_read_once_and_a_late_one_expires() -> None:
    read = []

    async def handler(turn):
        for number in (1, 2, 3):
            await asyncio.sleep(10)
            read.extend((note.by, note.text) for note in turn.notes("review", number))
        await asyncio.sleep(10)

    async def test(one, two) -> None:
        owner, other = await placed(one, two)
        await owner.node.send("dev", "work")
        await asyncio.sleep(15)
        first = await other.one("seat.tell", handle="dev", text="use main")
        await asyncio.sleep(20)
        await other.one("seat.tell", handle="dev", text="too late")
        await asyncio.sleep(20)
        assert read == [("ann", "use main")]
        events = [flat(event) for event in await owner.recorded(types.AGENT_TURN_STEERED)]
        assert [(e["note"], e["outcome"], e["phase"], e["round"]) for e in events] == [
            ("use main", "delivered", "review", 2),
            ("too late", "expired", "", 0),
        ]
        assert (events[0]["note_id"], events[0]["turn_id"]) == (first["note_id"], first["turn_id"])

    on_nodes(test, "n1", "n2", turn=handler)


def test_a_note_is_refused_without_a_turn_without_text_and_beyond_the_limit() -> None:
    async def test(node) -> None:
        assert (
            "crewlet send dev" in (await node.refused("seat.tell", handle="dev", text="x")).message
        )
        await node.node.send("dev", "work")
        await asyncio.sleep(1)
        for text in (" ", "x" * 8001):
            assert (await node.refused("seat.tell", handle="dev", text=text)).code == "bad_args"
        for _ in range(MAX_WAITING):
            await node.one("seat.tell", handle="dev", text="x")
        assert "unread" in (await node.refused("seat.tell", handle="dev", text="x")).message

    async def handler(turn):
        await asyncio.sleep(5)

    on_nodes(test, turn=handler)
