"""Makes a day pass in seconds, for a node in this process and for its real server."""

import asyncio
import math
import time
from bisect import bisect_right
from datetime import UTC, datetime, timedelta

from crewlet.broker.jetstream import receipts, stream_reader
from crewlet.broker.jetstream.batch_write import TTL
from crewlet.broker.jetstream.streams import SECOND, Topology
from crewlet.node.tasks import owner

try:
    from crewlet.broker.jetstream.seats import stream as seat_stream
    from crewlet.broker.jetstream.wire import api
    from crewlet.broker.jetstream.wire.connection import NatsConnection
    from crewlet.features.work.schedule import scheduler
except ImportError:  # their paths in the releases, on which tests/upgrade runs this file
    from crewlet.broker.jetstream.connection import NatsConnection
    from crewlet.features.schedule import scheduler

    from crewlet.broker.jetstream import api, seat_stream

FACTOR = 21_600
"""A day lasts four seconds. The server counts a TTL in whole seconds, so its shortest is 6 h."""

LEAST_AGE = SECOND // 10
"""The server refuses a stream with a shorter age or duplicate window."""


class SteppedClock:
    """Runs at the real rate between its steps. Leases use `monotonic`, which makes no steps.

    It never makes up for a late step. So on a busy machine a row expires early by this clock,
    and never late."""

    def __init__(self, start: datetime) -> None:
        self._stepped_s = time.monotonic()
        self._steps = [datetime.now(UTC)]
        self._offsets = [start - self._steps[0]]

    def monotonic(self) -> float:
        return time.monotonic()

    def now(self) -> datetime:
        return self.shown_at(datetime.now(UTC))

    def shown_at(self, real: datetime) -> datetime:
        """What this clock showed at a time of the server's clock."""
        return real + self._offsets[max(0, bisect_right(self._steps, real) - 1)]

    async def step_to(self, at: datetime) -> None:
        """First wait until the server has aged by as much since the last step."""
        last = self._steps[-1] + self._offsets[-1]
        length_s = (at - last).total_seconds() / FACTOR
        await asyncio.sleep(self._stepped_s + length_s - time.monotonic())
        self._stepped_s = time.monotonic()
        self._steps.append(datetime.now(UTC))
        self._offsets.append(at - self._steps[-1])


def speed_up(patch, clock: SteppedClock) -> None:
    """`patch` is a `pytest.MonkeyPatch`."""
    _shorten_ttls(patch)
    _shorten_streams(patch)
    _translate_timestamps(patch, clock)
    # Each step of the clock needs a look of the scheduler, and a sweep of the cancels.
    patch.setattr(scheduler, "TICK_S", 1.0)
    patch.setattr(owner, "SWEEP_S", owner.SWEEP_S / FACTOR)


def _shorten_ttls(patch) -> None:
    send = NatsConnection.send

    def shortened(self, subject, body=b"", reply="", headers=None):
        if headers and TTL in headers:
            headers = {**headers, TTL: str(math.ceil(int(headers[TTL]) / FACTOR))}
        return send(self, subject, body, reply, headers)

    patch.setattr(NatsConnection, "send", shortened)


def _shorten_streams(patch) -> None:
    ensured = Topology._ensured

    def shortened(self, config, present):
        ages = {
            field: max(LEAST_AGE, config[field] // FACTOR)
            for field in ("max_age", "duplicate_window")
            if config.get(field)
        }
        return ensured(self, config | ages, present)

    patch.setattr(Topology, "_ensured", shortened)


def _translate_timestamps(patch, clock: SteppedClock) -> None:
    """The node compares the times at which the server stored a message with its own clock."""
    timestamp, stored_at = api.timestamp, receipts.stored_at
    for module in (api, seat_stream, stream_reader):
        patch.setattr(module, "timestamp", lambda text: clock.shown_at(timestamp(text)))
    patch.setattr(receipts, "stored_at", lambda subject: clock.shown_at(stored_at(subject)))


def days(number: float) -> timedelta:
    return timedelta(days=number)
