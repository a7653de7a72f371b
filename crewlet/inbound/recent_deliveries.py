"""Remembers the webhooks of the last five minutes, to recognise one that a vendor sends again.

With several routing nodes, each delivery is recorded as routed in the shared store. A node that
routes alone saves this write, and remembers the delivery in memory.
"""

import asyncio
import hashlib
from collections import OrderedDict
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Final

import msgspec
from msgspec import Struct

from actors.fleet.spec import member_of
from actors.machines.lease_cache import LeaseCache
from actors.ports import BrokerError, Clock
from actors.tasks import cancel_and_wait
from crewlet import topics
from crewlet.broker.coordination.store import CLAIMS
from crewlet.broker.coordination.table import TEXT, StoreTable
from crewlet.broker.retained import RetainsEvents
from crewlet.events import types

ROUTED: Final = StoreTable(CLAIMS, "{delivery}", TEXT, erasure="no_text", backup="first")

KEPT_S: Final = CLAIMS.age_s or 0.0

SKEW_S: Final = 60.0
"""The event stream is read from this much earlier, because the broker has its own clock."""

MAX_IN_MEMORY: Final = 200_000
"""The most deliveries in memory, about 40 MB. Further ones are stored."""


class _Delivery(Struct):
    vendor: str
    delivery: str
    timestamp: datetime


_decoder: Final = msgspec.json.Decoder(_Delivery)


def dedup_key(vendor: str, delivery: str) -> str:
    """Hash the vendor's delivery id, which may contain characters that store keys cannot."""
    return hashlib.sha256(f"{vendor}\0{delivery}".encode()).hexdigest()[:32]


class RecentDeliveries:
    """The deliveries that this node remembers in memory, in place of rows in the store.

    A node skips those rows only while every other routing node's session has ended. So when this
    node starts a session, recent deliveries may be missing from the store: another node, or its own
    last process, may have routed them alone. It learns of them from the `inbound_delivery` events,
    which every routed delivery leaves, before it answers `has`.
    """

    def __init__(
        self, broker: RetainsEvents, leases: LeaseCache, clock: Clock, node_id: str
    ) -> None:
        self._broker = broker
        self._leases = leases
        self._clock = clock
        self._node_id = node_id
        self._expiry_by_key: OrderedDict[str, float] = OrderedDict()  # in monotonic time
        self._sessions: dict[str, tuple[int, bool]] = {}  # by node: its epoch, and if it has ended
        self._routes_alone = False
        # Up to then, the store may have deliveries that are not in memory.
        self._check_store_until = 0.0
        # The epoch of the session that has read the events.
        self._loaded_for_epoch: int | None = None
        self._loading: asyncio.Task[None] | None = None

    async def has(self, key: str) -> bool:
        """Whether the delivery is known to be routed. Raises BrokerError."""
        own = self._leases.session(self._node_id)
        if (epoch := 0 if own is None else own.epoch) != self._loaded_for_epoch:
            if self._loading is None or self._loading.done():
                self._loading = asyncio.create_task(self._load(epoch))
            await asyncio.wait({self._loading})
            if self._loaded_for_epoch != epoch:
                raise BrokerError("the recent deliveries could not be read")
        return self._expiry_by_key.get(key, 0.0) > self._clock.monotonic()

    def may_be_stored(self) -> bool:
        """Whether a delivery that is not known here must be looked for in the store."""
        self._refresh_sessions()
        return not self._routes_alone or self._clock.monotonic() < self._check_store_until

    def add(self, key: str) -> bool:
        """Remember a routed delivery if this node routes alone and has room for it.

        Return whether it was added. If not, the caller must write it to the store.
        """
        self._refresh_sessions()
        return self._routes_alone and self._remember(key, KEPT_S)

    async def stop(self) -> None:
        await cancel_and_wait(self._loading)

    def _refresh_sessions(self) -> None:
        """If the nodes' sessions have changed, work out again whether only this node routes."""
        rows = self._leases.sessions()
        sessions = {one.node: (one.epoch, one.released) for one in rows}
        if sessions != self._sessions:
            if self._sessions:  # a node that has left may have stored deliveries
                self._expect_stored()
            members = (member_of(one) for one in rows if not one.released)
            routers = [one.id for one in members if not one.roles or "ingress" in one.roles]
            self._sessions = sessions
            self._routes_alone = routers == [self._node_id]

    def _expect_stored(self) -> None:
        """Note that for the next KEPT_S the store may have deliveries that are not in memory."""
        self._check_store_until = self._clock.monotonic() + KEPT_S

    def _remember(self, key: str, left_s: float) -> bool:
        """Keep a delivery in memory for `left_s`. Return False if there is no room."""
        now = self._clock.monotonic()
        expiries = self._expiry_by_key
        while expiries and next(iter(expiries.values())) <= now:
            expiries.popitem(last=False)
        if len(expiries) >= MAX_IN_MEMORY:
            self._expect_stored()
            return False
        expiries[key] = max(now + left_s, expiries.pop(key, 0.0))
        return True

    async def _load(self, epoch: int) -> None:
        """Remember the recent deliveries from the event stream, for the session `epoch`."""
        since = self._clock.now() - timedelta(seconds=KEPT_S + SKEW_S)
        with suppress(BrokerError):
            async for page in self._broker.retained(topics.event(types.INBOUND_DELIVERY), since):
                for body in page:
                    self._remember_event(body)
            self._loaded_for_epoch = epoch

    def _remember_event(self, body: bytes) -> None:
        """Remember the delivery of one `inbound_delivery` event, unless it is too old."""
        # A delivery that has waited in the router's mailbox was stored later than its timestamp
        # says. Its row may therefore still be in the store when it looks too old here.
        self._expect_stored()
        with suppress(msgspec.MsgspecError):
            one = _decoder.decode(body)
            at = one.timestamp if one.timestamp.tzinfo else one.timestamp.replace(tzinfo=UTC)
            if (left_s := KEPT_S - (self._clock.now() - at).total_seconds()) > 0:
                self._remember(dedup_key(one.vendor, one.delivery), min(left_s, KEPT_S))
