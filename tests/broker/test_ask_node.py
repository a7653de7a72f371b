"""What the sender of a request knows when no reply arrives."""

import asyncio

import pytest

from actors.system import run_virtual
from crewlet.broker.ask_node import NoReply, ask_node
from crewlet.broker.memory import MemoryBroker

SUBJECT = "crewlet.node.n2.control"


def ask(body, *, is_served=True, is_cut=False):
    """Return the reply or the error, and the requests that the other node has begun."""
    begun = []

    async def main():
        broker = MemoryBroker()
        own, other = broker.client("n1"), broker.client("n2")
        await own.start()
        await other.start()

        async def answer(body):
            begun.append(body)
            if body == b"stop the sender":
                await own.stop()
            if body != b"quick":
                await asyncio.sleep(60)
            return b"done"

        if is_served:
            await other.serve(SUBJECT, answer)
        if is_cut:
            await own.stop()
        try:
            return await ask_node(own, SUBJECT, body, 5)
        except NoReply as silence:
            return silence
        finally:
            await other.stop()

    return run_virtual(main), begun


def test_a_reply_is_returned():
    assert ask(b"quick") == (b"done", [b"quick"])


@pytest.mark.parametrize(
    ("body", "options", "reason"),
    [
        (b"quick", {"is_served": False}, "nobody_listens"),
        (b"quick", {"is_cut": True}, "not_connected"),
        (b"slow", {}, "timed_out"),
        (b"stop the sender", {}, "broker_failed"),
    ],
)
def test_a_request_may_have_run_if_it_has_reached_the_node(body, options, reason):
    silence, begun = ask(body, **options)
    assert (silence.reason, silence.may_have_run) == (reason, bool(begun))
