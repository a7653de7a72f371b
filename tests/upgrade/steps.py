"""Runs the migration, or one of its steps, in the test's own process."""

import asyncio
from types import SimpleNamespace

from actors.system import LoopClock
from crewlet.broker.settings import StreamSettings
from crewlet.broker.upgrade import Upgrade
from crewlet.broker.upgrade.lock import FLEET, MIGRATION
from crewlet.broker.upgrade.migration import OLD_KEY


async def run_step(step, broker_or_store, clock=None):
    broker = broker_or_store
    if not hasattr(broker, "store"):
        broker = SimpleNamespace(store=broker_or_store)
    clock = clock or LoopClock(asyncio.get_running_loop())
    await step.run(Upgrade(broker, clock, StreamSettings()))


async def mark_as_old(store):
    """The next node that starts on this store runs every step."""
    await store.delete(FLEET, MIGRATION.layout)
    await store.put(FLEET, OLD_KEY, b"3")
