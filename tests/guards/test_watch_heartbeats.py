"""A watch of the store begins with all values, also if some have expired before their delivery."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from crewlet.broker.coordination.store import LEASES
from crewlet.broker.jetstream.watch import HEARTBEAT, JetStreamWatch
from tests.guards.virtual import virtual


@pytest.mark.parametrize(
    ("status", "last", "has_begun"),
    [(HEARTBEAT, "0", True), (HEARTBEAT, "1", False), ("409", "0", False)],
)
@virtual
async def test_a_heartbeat_ends_the_initial_values_unless_one_was_missed(status, last, has_begun):
    info = {"delivered": {"consumer_seq": 0}, "num_pending": 1}
    api = Mock(call=AsyncMock(return_value=info))
    watch = JetStreamWatch(api, AsyncMock(return_value=("log", "made")), LEASES, "", Mock())
    begun = asyncio.create_task(watch.begin())
    await asyncio.sleep(0.1)
    assert not begun.done()
    _, deliver = api.connection.add_subscriber.call_args.args
    headers = {"Status": status, "Nats-Last-Consumer": last}
    deliver(SimpleNamespace(reply="", data=b"", headers=headers))
    await asyncio.sleep(0.1)
    assert begun.done() is has_begun
    assert api.connection.add_subscriber.call_count == (1 if has_begun else 2)
    begun.cancel()
    await asyncio.wait([begun])
    await watch.close()
