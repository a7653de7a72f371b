"""Lists the requests that nodes make to the in-memory broker, and fails the chosen one."""

import asyncio
import inspect
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from math import inf
from typing import Literal

from actors.consumer.leased_mailbox import LeasedAttachment
from actors.ports import PUBLISH_S, Unavailable
from crewlet.broker.coordination.store import Bucket
from crewlet.broker.logs import LogUnreachable
from crewlet.broker.memory.client import MemoryClient
from crewlet.errors import StoreUnavailable

OUTAGE_S = 9.0
"""Longer than a webhook waits for the broker, and short enough for the node to keep its leases."""

LOCAL = {"stop", "recall", "release", "abandon", "begin", "is_only_mailbox"}
"""These work without the broker, or make their requests through `seat_log`."""

WITHOUT_EFFECT = {
    *("get", "has", "ids", "list", "keys", "names", "following", "read", "load_attempts"),
    *("exists", "state", "last", "at", "first_since", "outstanding", "sweep", "recent"),
    *("peek", "peek_after", "dead_letters", "last_letter", "letter_heads", "count_letters"),
    *("start", "attach", "watch", "follow", "subscribe", "serve"),
}
"""Reads, and what a client undoes if it fails. To lose their reply is the same as to fail them.

Any other method counts as a write, so a new one is failed in both ways."""


@dataclass(frozen=True)
class Call:
    """The `nth` request of its kind by one node. Other kinds of request do not shift it."""

    node: str
    method: str
    bucket: str
    nth: int


@dataclass(frozen=True)
class Fault:
    """A call is `failed` before it takes effect, or takes effect and its reply is `lost`.

    With `outage`, that call fails, and so do the node's further calls for OUTAGE_S."""

    call: Call
    how: Literal["failed", "lost", "outage"]

    def __str__(self) -> str:
        call = self.call
        parts = (call.node, call.method, call.bucket, str(call.nth), self.how)
        return ":".join(filter(None, parts))


def faults_of(calls: Iterable[Call]) -> list[Fault]:
    faults = []
    for call in calls:
        faults += [Fault(call, "failed"), Fault(call, "outage")]
        if call.method.rpartition(".")[2] not in WITHOUT_EFFECT:
            faults.append(Fault(call, "lost"))
    return faults


class Calls:
    """`made` has the requests of all watched clients, in their order."""

    def __init__(self, fault: Fault | None = None) -> None:
        self.made: list[Call] = []
        self.failures = 0
        self.is_outage = fault is not None and fault.how == "outage"
        self._fault = fault
        self._fault_ends_at = -inf
        self._is_watching = True
        self._counts: Counter[tuple[str, str, str]] = Counter()

    @property
    def fault_left_s(self) -> float:
        """The rest of an outage, or of the wait for a lost reply."""
        return max(0.0, self._fault_ends_at - _now())

    @contextmanager
    def unwatched(self) -> Iterator[None]:
        """For a story's own look at a node."""
        self._is_watching = False
        try:
            yield
        finally:
            self._is_watching = True

    def watch(self, client: MemoryClient) -> None:
        for prefix, port, error in (
            ("", client, Unavailable),
            ("store.", client.store, StoreUnavailable),
            ("seat_log.", client.seat_log, Unavailable),
            ("logs.", client.logs, LogUnreachable),
            ("blobs.", client.blobs, LogUnreachable),
        ):
            for name, _ in inspect.getmembers(type(port), inspect.iscoroutinefunction):
                if not name.startswith("_") and name not in LOCAL:
                    request = getattr(port, name)
                    setattr(port, name, self._watched(client, prefix + name, request, error))

    def _watched(self, client: MemoryClient, method: str, request, error: type[Exception]):
        async def watched(*args, **options):
            subject = args[0] if args else None
            is_dead = not client.connected and method != "start"
            is_leased = isinstance(subject, LeasedAttachment)  # `seat_log` makes its requests
            if is_dead or is_leased or not self._is_watching:
                return await request(*args, **options)
            kind = (client.node_id, method, subject.name if isinstance(subject, Bucket) else "")
            self._counts[kind] += 1
            self.made.append(call := Call(*kind, self._counts[kind]))
            if not self._is_hit(call):
                return await request(*args, **options)
            self.failures += 1
            if self._fault.how == "lost":
                await _lose_reply(client, method, request(*args, **options))
                timeout_s = min(PUBLISH_S, options.get("within_s", PUBLISH_S))
                self._fault_ends_at = _now() + timeout_s
                await asyncio.sleep(timeout_s)
            else:
                await asyncio.sleep(0)
            raise error(f"the test has failed this call: {self._fault}")

        return watched

    def _is_hit(self, call: Call) -> bool:
        if (fault := self._fault) is None or call.node != fault.call.node:
            return False
        if fault.how != "outage":
            return call == fault.call
        if call == fault.call:
            self._fault_ends_at = _now() + OUTAGE_S
        return self.fault_left_s > 0


def _now() -> float:
    return asyncio.get_running_loop().time()


async def _lose_reply(client: MemoryClient, method: str, request) -> None:
    """A refusal, such as a conflict, is a reply too."""
    (reply,) = await asyncio.gather(request, return_exceptions=True)
    if method == "fetch" and isinstance(reply, list):
        for delivery in reply:
            client.unheard(delivery.mailbox, [delivery.position])
