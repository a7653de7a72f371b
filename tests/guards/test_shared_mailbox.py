"""The server is told to drop a message of a shared mailbox only if that is done or buried."""

from asyncio import sleep
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from actors.delivery import Dead, Delivery, Done, Mailbox, Requeue, Retry
from actors.machines import retry_policy
from actors.ports import Unavailable
from crewlet.broker.jetstream import settle
from crewlet.broker.jetstream.settle import DeliveryLog, Settler
from crewlet.broker.jetstream.wire.silences import Silences
from tests.guards.virtual import virtual

ONE = Delivery(Mailbox("jobs", "workers"), b"", 1, 7, "receipt")
IN_2_S = b'-NAK {"delay":2000000000}'


class Server(list):
    silences = Silences(lambda: False)

    async def store(self, delivery, reason):
        await sleep(1)
        if reason == "no answer":
            raise Unavailable(reason)
        self.append(b"buried")

    async def request(self, subject, payload, wait_s):
        self.append(payload + b" confirmed")

    def send_soon(self, messages):
        self.extend(payload for _, payload in messages)


@pytest.mark.parametrize(
    ("verdict", "sent", "after_reconnect"),
    [
        (Done(), [b"+ACK"], b"+ACK"),
        (Retry(2), [IN_2_S], IN_2_S),
        (Retry(0), [b"-NAK"], b"-NAK"),
        (Requeue(), [b"-NAK confirmed"], b"-NAK"),
        (Dead("broken"), [b"buried", b"+TERM confirmed"], b"-NAK"),
    ],
)
@virtual
async def test_no_unfinished_message_is_acked(verdict, sent, after_reconnect, monkeypatch):
    monkeypatch.setattr(settle, "time", SimpleNamespace(monotonic=lambda: 50))
    server, log = Server(), DeliveryLog()
    assert (log.verdict_for(7), log.knows(7), log.empty) == (b"-NAK", False, True)
    log.record_deliveries([ONE])
    assert (log.verdict_for(7), log.has(7), log.in_flight, log.empty) == (None, True, {7}, False)
    await Settler(server, server).settle(ONE, verdict)
    log.record_verdict(7, verdict)
    assert (server, log.verdict_for(7)) == (sent, after_reconnect)
    assert log.empty == isinstance(verdict, Done | Dead)


@virtual
async def test_a_message_stays_while_its_dead_letter_is_not_stored():
    settler = Settler(server := Server(), server)
    with pytest.raises(Unavailable):
        await settler.settle(ONE, Dead("no answer"))
    with pytest.raises(AssertionError, match="needs settle"):
        settler.say([(ONE, Dead("broken"))])
    assert server == []


def test_only_the_latest_requeues_are_remembered(monkeypatch):
    monkeypatch.setattr(settle, "MAX_REMEMBERED_REQUEUES", 2)
    log = DeliveryLog()
    for position in range(3):
        log.record_verdict(position, Requeue())
    assert list(map(log.knows, range(3))) == [False, True, True]


@pytest.mark.parametrize("limit", [3, 25])
def test_a_message_gets_all_its_attempts_and_no_more(limit):
    tries = [
        replace(ONE, count=count, limit=limit) for count in (None, limit - 1, limit, limit + 1)
    ]
    assert list(map(retry_policy.is_last_delivery, tries)) == [False, False, True, True]
    assert list(map(retry_policy.exceeds_max_deliveries, tries)) == [False, False, False, True]
    assert ("lowered to 3" in retry_policy.exhausted(tries[-1]).reason) == (limit == 3)
