"""Lists every request that one webhook costs at a real broker until its turn is settled.

Each write is synced to disk before it is answered, so a new entry in these lists slows every turn.
"""

from __future__ import annotations

import asyncio
import json
from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

import pytest

from crewlet import Node, topics
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.connection import NatsConnection
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeSettings, parse_company
from crewlet.events import Event, Trace, types
from crewlet.turn import Turn
from tests.broker.real import until

COMPANY: Final = """
name: Company T
integrations: {github: {secret: "${T_SECRET}"}}
roles:
  - {name: Dev, handle: dev, contact: {github_login: octo-dev}}
"""

PULLS: Final = "$JS.API.CONSUMER.MSG.NEXT."
READS: Final = "$JS.API.STREAM.MSG.GET."
FETCH: Final = "$JS.API.DIRECT.GET.CREWLET_AGENT"
PURGE: Final = "$JS.API.STREAM.PURGE.CREWLET_AGENT"
KEYS: Final = "$KV.crewlet_"

READ: Final = Counter(
    {
        "claims": 1,  # was the delivery routed before?
        "followers": 2,  # who is in the conversation? has the loop guard a count to reset?
        "ledger": 2,  # was it completed before? does the row exist after the write?
        FETCH: 2,  # the inbox and the reflect mailbox
    }
)
WRITTEN: Final = Counter(
    {
        topics.INBOUND: 1,
        topics.inbox("dev"): 1,
        topics.event(types.INBOUND_DELIVERY): 1,
        "claims": 1,
        topics.event(types.AGENT_TURN_STARTED): 1,
        "ledger": 1,
        topics.event(types.AGENT_TURN_COMPLETED): 1,
        topics.reflect("dev"): 1,
        "attempts": 2,  # the turn began; the reflect function began
        PURGE: 2,  # the inbox and the reflect mailbox
    }
)
JOINED: Final = Counter({"followers": 1})

BACKGROUND: Final = frozenset({"leases", "status", "config", "seats", "schedules"})
"""Buckets that a node uses whether or not there are messages."""


class Counted:
    """Counts the requests of a connection by kind and by subject or bucket."""

    def __init__(self, connection: NatsConnection) -> None:
        self.read: Counter[str] = Counter()
        self.written: Counter[str] = Counter()
        self.acks = 0
        send, send_soon = connection.send, connection.send_soon

        def sent(
            subject: str,
            body: bytes = b"",
            reply: str = "",
            headers: Mapping[str, str] | None = None,
        ) -> bytes:
            self._count(subject, body)
            return send(subject, body, reply, headers)

        def sent_soon(messages: Iterable[tuple[str, bytes]]) -> None:
            listed = list(messages)
            self.acks += len(listed)
            send_soon(listed)

        connection.send = sent  # type: ignore[method-assign]
        connection.send_soon = sent_soon  # type: ignore[method-assign]

    def clear(self) -> None:
        self.read.clear()
        self.written.clear()
        self.acks = 0

    def _count(self, subject: str, body: bytes) -> None:
        if subject.startswith(PULLS):
            return
        if subject.startswith(READS):
            self._add(self.read, _bucket(json.loads(body)["last_by_subj"]))
        elif subject == FETCH:
            self._add(self.read, FETCH)
        elif subject.startswith(KEYS):
            self._add(self.written, _bucket(subject))
        else:
            self._add(self.written, subject)

    def _add(self, to: Counter[str], of: str) -> None:
        if of not in BACKGROUND:
            to[of] += 1


def _bucket(subject: str) -> str:
    return subject.removeprefix(KEYS).removeprefix("ownership.").partition(".")[0]


def issue(number: int) -> bytes:
    person = {"login": "visitor"}
    about = {"number": number, "title": "t", "body": "b", "user": person, "labels": []}
    return json.dumps(
        {
            "action": "assigned",
            "issue": {**about, "assignees": [{"login": "octo-dev"}]},
            "assignee": {"login": "octo-dev"},
            "repository": {"full_name": "o/s", "name": "s", "owner": {"login": "o"}},
            "sender": person,
        }
    ).encode()


class Worked:
    """Sends webhooks to a node whose requests are counted."""

    def __init__(self, node: Node, counted: Counted) -> None:
        self._node = node
        self.counted = counted

    async def settle(self, delivery: str, number: int) -> None:
        """Send one webhook and wait until the router, the inbox and the reflect mailbox settle."""
        self.counted.clear()
        headers = {"x-github-event": "issues", "x-github-delivery": delivery}
        await self._node.edge.accept("github", headers, issue(number), Trace.root())
        await until(lambda: (self.counted.acks, self.counted.written[PURGE]) == (1, 2), 30.0)


@pytest.mark.certifies(27)
def test_a_webhook_and_its_turn_cost_exactly_these_requests(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("T_SECRET", "only for tests, and long")

    async def reflect(_: Event) -> None:
        return None

    async def work(_: Turn) -> str:
        return "done"

    async def main() -> None:
        settings = NodeSettings(stream=StreamSettings(store_dir=""))
        node = Node(
            parse_company(COMPANY),
            turn=work,
            reflect=reflect,
            settings=settings,
            data=tmp_path,
            web=False,
            admin=False,
        )
        async with node:
            assert isinstance(node.broker, JetStreamBroker)
            worked = Worked(node, Counted(node.broker._connection))
            await worked.settle("d1", 1)  # warm-up: the client learns which mailboxes exist
            await worked.settle("d2", 2)
            assert worked.counted.written == WRITTEN + JOINED
            assert worked.counted.read == READ
            await worked.settle("d3", 2)  # a conversation that dev already follows
            assert worked.counted.written == WRITTEN
            assert worked.counted.read == READ

    asyncio.run(main())
