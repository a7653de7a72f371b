"""A node starts while the router's durable, which another member has just created, has no leader.

The servers then answer no request about it. A real election is too short to aim at, so these tests
lose the answer on its way.
"""

import asyncio

import pytest

from actors.ports import Unavailable
from crewlet import Node, topics
from crewlet.broker import factory
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.settings import StreamSettings
from crewlet.company import NodeSettings, parse_company
from tests.broker.cluster import SECRET, Cluster

pytestmark = [pytest.mark.real, pytest.mark.timeout(180)]

COMPANY = "name: Acme\nroles: [{name: dev}]"


def lose_first_answer(monkeypatch, verb):
    start = f"$JS.API.CONSUMER.{verb}.{names.NOTIFICATIONS}.{names.consumer(topics.inbound())}"
    send = NatsConnection.send
    lost = []

    def lossy(self, subject, body=b"", reply="", headers=None):
        if subject.startswith(start) and not lost:
            lost.append(subject)
            reply = "_INBOX.unsubscribed"  # the client does not receive this subject
        return send(self, subject, body, reply, headers)

    monkeypatch.setattr(NatsConnection, "send", lossy)
    return lost


async def greet(turn):
    return "hello"


async def answer_of_new_fleet(folder):
    cluster = Cluster(folder)
    await cluster.start()
    try:
        url = f"nats://crewlet-member:{SECRET}@127.0.0.1:{cluster.client_ports[0]}"
        settings = NodeSettings(stream=StreamSettings(type="nats", url=url, replicas=3))
        options = {"settings": settings, "data": folder / "data", "web": False, "admin": False}
        async with Node(parse_company(COMPANY), turn=greet, **options) as node:
            return await node.request("dev", "hi")
    finally:
        await cluster.stop()


@pytest.mark.parametrize("verb", ["INFO", "CREATE"])
def test_a_start_outlasts_the_election_of_the_routers_durable(verb, tmp_path, monkeypatch):
    lost = lose_first_answer(monkeypatch, verb)
    assert asyncio.run(answer_of_new_fleet(tmp_path)) == "hello"
    assert lost


def test_a_start_does_not_wait_for_an_election_without_end(tmp_path, monkeypatch):
    lose_first_answer(monkeypatch, "INFO")
    monkeypatch.setattr(factory, "ELECTION_S", 1.0)
    with pytest.raises(Unavailable, match="did not answer"):
        asyncio.run(answer_of_new_fleet(tmp_path))
