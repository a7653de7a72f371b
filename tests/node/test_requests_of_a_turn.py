"""Lists every request that a webhook or call costs at a real broker until its turn is settled.

Each write is synced to disk before it is answered, so a new entry in these lists slows every turn.
"""

import asyncio
import json
from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

import pytest

from actors.consumer import leased_remover
from crewlet import Node, topics
from crewlet.broker.jetstream.broadcast import NOT_STORED
from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeSettings, parse_company
from crewlet.events import Event, Trace, types
from crewlet.inbound import direct
from crewlet.node.tasks import answers
from crewlet.turn import Turn
from crewlet.turns.ledger.keys import LIST_AFTER
from tests.broker.real import until

pytestmark = pytest.mark.real

COMPANY: Final = """
name: Company T
integrations: {github: {secret: "${T_SECRET}"}}
roles:
  - {name: Dev, handle: dev, contact: {github_login: octo-dev}}
"""

PULLS: Final = "$JS.API.CONSUMER.MSG.NEXT."
GROUPS: Final = "$JS.API.CONSUMER.NAMES."
"""Asked at most once a second, however many webhooks arrive."""
READS: Final = "$JS.API.STREAM.MSG.GET."
FETCH: Final = "$JS.API.DIRECT.GET.CREWLET_AGENT"
PURGE: Final = "$JS.API.STREAM.PURGE.CREWLET_AGENT"
KEYS: Final = "$KV.crewlet_"

WRITTEN: Final = Counter(
    {
        topics.inbox("dev"): 1,
        topics.event(types.INBOUND_DELIVERY): 1,
        "attempts": 1,  # the turn began
        topics.event(types.AGENT_TURN_STARTED): 1,
        "ledger": 1,
        topics.event(types.AGENT_TURN_COMPLETED): 1,
        PURGE: 1,
    }
)
JOINED: Final = Counter({"followers": 1})
REFLECTED: Final = Counter({"unsent": 2, topics.reflect("dev"): 1, "attempts": 1, PURGE: 1})
KNOWN_CONVERSATION: Final = Counter({"followers": 2})  # who is in it? has the loop guard a count?

BACKGROUND: Final = frozenset({"leases", "status", "config", "seats", "schedules"})
"""Buckets that a node uses whether or not there are messages."""


class Counted:
    """Counts the requests of a connection by kind and by subject or bucket."""

    def __init__(self, connection: NatsConnection) -> None:
        self.read: Counter[str] = Counter()
        self.written: Counter[str] = Counter()
        self.broadcast: Counter[str] = Counter()
        self.acks = 0
        send, send_soon = connection.send, connection.send_soon

        def sent(
            subject: str,
            body: bytes = b"",
            reply: str = "",
            headers: Mapping[str, str] | None = None,
        ) -> bytes:
            if headers == NOT_STORED:
                self.broadcast[subject] += 1
            else:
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
        self.broadcast.clear()
        self.acks = 0

    def _count(self, subject: str, body: bytes) -> None:
        if subject.startswith((PULLS, GROUPS)):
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

    def __init__(self, node: Node, counted: Counted, purges: int) -> None:
        self._node = node
        self._purges = purges
        self.counted = counted

    async def settle(self, delivery: str, number: int) -> None:
        """Send one webhook and wait until the seat's mailboxes are purged."""
        self.counted.clear()
        headers = {"x-github-event": "issues", "x-github-delivery": delivery}
        await self._node.edge.accept("github", headers, issue(number), Trace.root())
        await until(lambda: self.counted.written[PURGE] == self._purges, 30.0)


@pytest.mark.certifies(27)
@pytest.mark.parametrize("reflects", [False, True])
def test_a_webhook_and_its_turn_cost_exactly_these_requests(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, reflects: bool
) -> None:
    monkeypatch.setenv("T_SECRET", "only for tests, and long")
    monkeypatch.setattr(leased_remover, "REMOVE_EVERY_S", 0.0)
    monkeypatch.setattr(direct, "ROUTING_TIMEOUT_S", 60.0)

    async def reflect(_: Event) -> None:
        return None

    async def work(_: Turn) -> str:
        return "done"

    async def main() -> None:
        settings = NodeSettings(stream=StreamSettings(store_dir=""))
        node = Node(
            parse_company(COMPANY),
            turn=work,
            reflect=reflect if reflects else None,
            settings=settings,
            data=tmp_path,
            web=False,
            admin=False,
        )
        async with node:
            assert isinstance(node.broker, JetStreamBroker)
            await node.broker._cleanup._search  # the requests of the start
            counted = Counted(node.broker._connection)
            worked = Worked(node, counted, purges=2 if reflects else 1)
            written = WRITTEN + REFLECTED if reflects else WRITTEN
            for number in range(LIST_AFTER):  # the owner learns which ledger rows exist
                await worked.settle(f"w{number}", number + 10)
            await worked.settle("d2", 2)
            assert (counted.written, counted.acks) == (written + JOINED, 0)
            read = Counter({"unsent": 1} if reflects else {})  # to delete it
            assert counted.read == read
            assert not counted.broadcast  # all subscribers are in this process
            await worked.settle("d3", 2)  # a conversation that dev already follows
            assert (counted.written, counted.read) == (written, read + KNOWN_CONVERSATION)

    asyncio.run(main())


def test_a_request_with_an_id_costs_seven_messages(tmp_path, monkeypatch):
    """The inbox's purge is not counted: all turns of a second share it."""
    monkeypatch.setattr(leased_remover, "REMOVE_EVERY_S", 0.0)
    monkeypatch.setattr(answers, "FIRST_READ_DELAY_S", 30.0)

    async def work(_):
        return "done"

    async def main():
        company = parse_company("{name: T, roles: [{name: dev}]}")
        async with Node(company, turn=work, data=tmp_path, web=False, admin=False) as node:
            await node.broker._cleanup._search  # the requests of the start
            counted = Counted(node.broker._connection)
            for number in range(LIST_AFTER + 1):
                counted.clear()
                assert await node.request("dev", "a", id=str(number)) == "done"
                await until(lambda: counted.written[PURGE] == 1, 30.0)
            del counted.written[PURGE]
            assert counted.read == {"tasks": 1}
            assert (counted.written.total(), counted.broadcast.total(), counted.acks) == (6, 0, 0)

    asyncio.run(main())
