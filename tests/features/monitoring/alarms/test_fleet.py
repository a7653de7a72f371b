"""`alarms` on running nodes, in virtual time."""

import asyncio
from unittest import mock

import msgspec
import pytest
from msgspec.structs import force_setattr

from actors.admin import Refused
from crewlet.broker.settings import ClusterSettings, StreamSettings
from crewlet.features.monitoring.alarms import Alarm
from crewlet.features.monitoring.telemetry.gauges import NodeMetrics
from crewlet.features.supervision.report import alerts
from crewlet.turn import Nak, Turn, Unavailable
from tests.node.operated import COMPANY, Operated, on_nodes
from tests.node.test_visible_failures import UNTIL_DEAD_S, fails

UNPLACEABLE = COMPANY + "  - {name: Gpu, handle: gpu, placement: {labels: {gpu: a100}}}\n"


async def codes(one: Operated):
    return [(row["code"], row["node"], row["seat"]) for row in await one.ask("alarms")]


async def incomplete(one: Operated):
    rows = []
    with pytest.raises(Refused) as refused:
        async for row in one.rows("alarms"):
            rows.append(row)
    assert refused.value.failure.exit == 4
    return [(row.code, row.node) for row in rows], refused.value.failure.message


@pytest.mark.certifies(470)
@pytest.mark.field("G3")
def test_every_node_shows_the_alarms_of_the_fleet_once_until_their_cause_is_gone():
    async def test(one: Operated, two: Operated) -> None:
        assert await codes(one) == [("seats_unplaceable", "", "gpu")]
        await one.one("send", handle="dev", text="hi")
        await asyncio.sleep(UNTIL_DEAD_S)
        two.node.edge.refusals.add("github", 401, "bad_signature", "wrong signature")
        two.node.edge.refusals.add("unknown", 404, "unknown_source", "no such path")
        wanted = [
            ("seats_unplaceable", "", "gpu"),
            ("dead_letters", "", "dev"),
            ("webhooks_refused", "n2", ""),
        ]
        assert await codes(one) == await codes(two) == wanted
        (letter,) = await one.ask("dlq.list")
        await two.one("dlq.drop", ids=[letter["id"]])
        assert await codes(one) == [wanted[0], wanted[2]]
        await two.one("node.label", labels={"gpu": "a100"})
        await asyncio.sleep(901)
        assert await codes(one) == []

    on_nodes(test, "n1", "n2", turn=fails, company=UNPLACEABLE)


def test_a_provider_alarm_lasts_through_the_turns_that_try_again():
    down = [True]

    async def turn(_: Turn):
        await asyncio.sleep(10)
        return Unavailable("status 503") if down else "done"

    async def test(one: Operated) -> None:
        await one.one("send", handle="dev", text="hi")
        await asyncio.sleep(12)
        first = await one.one("alarms")
        assert (first["code"], first["seat"]) == ("held_by_provider", "dev")
        for _ in range(15):
            await asyncio.sleep(3)
            assert await one.one("alarms") == first
        down.clear()
        await asyncio.sleep(120)
        assert await codes(one) == []

    on_nodes(test, turn=turn)


def test_mail_is_stalled_at_a_detached_seat_and_not_at_a_paused_one():
    async def test(one: Operated) -> None:
        await one.ask("seat.detach", handle="dev")
        await one.ask("seat.pause", handle="ops")
        for handle in ("dev", "ops"):
            await one.one("send", handle=handle, text="hi")
        await asyncio.sleep(200)
        assert await codes(one) == []
        await asyncio.sleep(101)
        assert await codes(one) == [("mail_stalled", "n1", "dev")]

    on_nodes(test)


@pytest.mark.certifies(470)
def test_a_node_that_does_not_answer_is_named_and_a_stopped_one_is_not():
    async def test(one: Operated, two: Operated) -> None:
        await two.dispatcher.stop()
        found, message = await incomplete(one)
        assert found == [("node_silent", "n2")] and "n2" in message
        await two.node.stop()
        await asyncio.sleep(5)
        assert await codes(one) == []

    on_nodes(test, "n1", "n2")


@pytest.mark.certifies(1613)
def test_a_node_that_died_is_named_for_a_day_and_no_other():
    async def test(one: Operated, two: Operated, three: Operated) -> None:
        await asyncio.sleep(30)
        three.node.broker.crash()
        await asyncio.sleep(60)
        assert await codes(one) == await codes(two) == [("node_gone", "n3", "")]
        assert "n3 is gone" in str(await one.ask("report"))
        with mock.patch("crewlet.node.fleet.MISSED_S", 30):
            assert not one.node.fleet.missed()
            cluster = ClusterSettings(peers=("a:1", "b:1", "c:1"))
            force_setattr(one.node.settings, "stream", StreamSettings(cluster=cluster))
            assert one.node.fleet.missed() == ["n3"]  # a member is missed until it returns

    on_nodes(test, "n1", "n2", "n3")


@pytest.mark.certifies(1613)
def test_a_node_whose_broker_is_slow_is_not_called_silent(monkeypatch):
    async def test(one: Operated, two: Operated) -> None:
        monkeypatch.setattr(two.node.broker, "list", lambda _: asyncio.sleep(4, []))
        assert await codes(one) == []

    on_nodes(test, "n1", "n2")


def test_a_node_whose_broker_hangs_says_so_in_time(monkeypatch):
    async def test(one: Operated) -> None:
        with monkeypatch.context() as patch:
            patch.setattr(one.node.broker, "list", lambda _: asyncio.Event().wait())
            async with asyncio.timeout(9):
                assert await codes(one) == [("broker_away", "n1", "")]
            async with asyncio.timeout(9):
                text = await one.node.parts.features.get(NodeMetrics).exposition()
        assert b'crewlet_alarm{code="broker_away"} 1.0' in text
        assert b"\ncrewlet_mail_waiting " not in text  # unknown is not 0

    on_nodes(test)


@pytest.mark.quick
@pytest.mark.certifies(3155)
def test_a_later_dead_letter_is_news_although_an_older_one_is_open():
    async def turn(turn: Turn):
        return Nak(turn.text, retry=False)

    async def test(one: Operated) -> None:
        told = {}

        async def is_news(reason, after_s=0):
            await asyncio.sleep(after_s)
            await one.one("send", handle="dev", text=reason)
            await asyncio.sleep(5)
            trouble = alerts.of_alarm(msgspec.convert(await one.one("alarms"), Alarm))
            due = alerts.due([trouble], told, trouble.keys, one.node.clock.now())
            told.update(dict.fromkeys(trouble.keys))
            return bool(due)

        await asyncio.sleep(3600 - 60 * one.node.clock.now().minute)
        assert await is_news("no order 17 for 'Ann'")
        assert not await is_news("no order 18 for 'Bob'")
        assert await is_news("the disk is full")
        assert await is_news("the disk is full", after_s=3600)

    on_nodes(test, "n1", turn=turn)
