"""A task that `send` has accepted runs, with its own text."""

import uuid
from pathlib import Path

import pytest

from crewlet.errors import NodeRefused
from tests.node.operated import on_nodes

pytestmark = pytest.mark.certifies(1614)

USER = uuid.UUID(int=7)

WRONG = {
    "text": (b"hello", bytearray(b"hello"), memoryview(b"hello"), Path("a"), "\udc80"),
    "sender": (7, 0, 1.5, True, b"ann", ["ann"], {"id": 7}, object(), "\udc80"),
    "conversation": (7, None, b"user:7"),
    "handle": (["dev"], None),
}


async def echo(turn):
    return f"{turn.events[0].sender}: {turn.text}"


def test_a_wrong_argument_is_refused_and_leaves_its_id_unused():
    async def test(one):
        right = {"handle": "dev", "text": "hi", "sender": "ann", "id": "k"}
        for name, values in WRONG.items():
            for value in values:
                for call in (one.node.send, one.node.request):
                    with pytest.raises(NodeRefused, match=name):
                        await call(**right | {name: value})
        assert await one.node.request(**right) == "ann: hi"

    on_nodes(test, turn=echo)


def test_values_that_arrive_whole_are_accepted():
    async def test(one):
        assert await one.node.request("dev", {"paid": True}) == ': {"paid":true}'
        assert await one.node.request("dev", 7, sender=None) == ": 7"
        assert await one.node.request("dev", "hi", sender=USER) == f"{USER}: hi"

    on_nodes(test, turn=echo)
