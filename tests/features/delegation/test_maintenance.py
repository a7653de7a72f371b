"""The channel sweep, and answers from turns that lost their seat."""

from collections.abc import Awaitable, Callable
from datetime import datetime, timedelta
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from actors.delivery import Fence, ReceivedMessage
from actors.fleet.lease import SeatLease, Session
from crewlet import topics
from crewlet.broker.settings import StreamSettings
from crewlet.company import Company, NodeSettings, parse_company
from crewlet.errors import StoreUnavailable
from crewlet.events import Event, Trace, types
from crewlet.features.delegation.a2a import events as wakes
from crewlet.features.delegation.a2a.channel import (
    AnswerDelivered,
    AnswerStored,
    Channel,
    ChannelReply,
)
from crewlet.features.delegation.a2a.feature import A2AService
from crewlet.framework.consent import Consents
from crewlet.turns.hooks import CompletedTurn
from crewlet.turns.runs.state_machine import Origin, Run, RunState
from crewlet.turns.runs.store import RunStore
from tests.features.delegation.test_channel import OPEN
from tests.inbound.inbound_bench import START, Bench, on_a_bench, received

COMPANY = """
name: Company T
roles: [{name: Dev, handle: dev}, {name: Qa, handle: qa}]
"""


class ManualClock:
    """A wall clock that stands still until it is moved."""

    def __init__(self) -> None:
        self.at = START

    def now(self) -> datetime:
        return self.at

    def monotonic(self) -> float:
        return 0.0


class Fixture:
    """One node's `A2AService`, with a singleton lease that a test can end."""

    def __init__(self, bench: Bench, **stream: int) -> None:
        self.bench, self.clock = bench, ManualClock()
        self.company: Company = parse_company(COMPANY)
        self.paused = False
        host = SimpleNamespace(
            provided=lambda: [AsyncMock(spec=Consents)],
            company=lambda: self.company,
            settings=NodeSettings(stream=StreamSettings(**stream)),
            broker=bench.client,
            store=bench.client.store,
            queue=bench.queue,
            ledger=bench.ledger,
            clock=self.clock,
            is_paused=self.is_paused,
        )
        self.colleagues = A2AService(host)
        self.channels = self.colleagues.channels
        self.session = Session()
        self.session.valid_until = self.session.start_until = 1.0
        self.lease = SeatLease(Fence("worker:channels", 1, 1), self.session, 0)

    async def is_paused(self, handle: str) -> bool:
        return self.paused

    async def opened(self, id: str = OPEN.id) -> Channel:
        channel = Channel(
            id=id,
            asker="dev",
            target="qa",
            brief="fit?",
            opened_at=self.clock.at,
            trace=Trace.root(),
            depth=1,
            chain=("dev",),
            turn_id="turn-1",
            work_key="k",
        )
        found, is_new = await self.channels.open(channel)
        assert is_new
        return found

    async def keep(self, channel: Channel, text: str, epoch: int = 1) -> str:
        """Store an answer from qa without completing its turn."""
        finished = CompletedTurn(
            handle="qa",
            turn_id=f"turn of {epoch}",
            messages=(asked(channel),),
            answer=text,
            trace=Trace.root(),
            at=self.clock.at,
            epoch=epoch,
        )
        return await self.colleagues.answering.keep(finished)

    async def complete(self, channel: Channel) -> None:
        id, at = wakes.request_id(channel.id), self.clock.at
        await self.bench.ledger.record("qa", [id], turn_id="turn", node="n1", at=at)

    async def sweep(self) -> None:
        await self.colleagues.sweep.look(self.lease)

    async def state(self, id: str = OPEN.id) -> str:
        kept = await self.channels.get(id)
        return kept.channel.state if kept is not None else "gone"

    async def mail(self) -> list[Event]:
        return await self.bench.mail(topics.inbox_of("dev"))


def asked(channel: Channel) -> ReceivedMessage:
    return received(wakes.request(channel))


def with_fixture(play: Callable[[Fixture], Awaitable[None]], **stream: int) -> None:
    async def main(bench: Bench) -> None:
        await bench.ensure("dev", "qa")
        await play(Fixture(bench, **stream))

    on_a_bench(main)


@pytest.mark.certifies(215)
def test_an_answer_is_sent_once_and_only_after_its_turn_completes() -> None:
    async def play(fixture: Fixture) -> None:
        channel = await fixture.opened()
        assert await fixture.keep(channel, "of the turn that lost its seat", epoch=1) == ""
        await fixture.sweep()
        assert await fixture.state() == "answered", "its turn may never complete"
        assert await fixture.keep(channel, "yes", epoch=2) == ""
        assert "lost its seat" in await fixture.keep(channel, "late again", epoch=1)
        await fixture.complete(channel)
        for _ in range(3):
            await fixture.sweep()
            await fixture.colleagues.answering.send("qa", [asked(channel)])
        (message,) = await fixture.mail()
        assert (message.type, message.value("text", str, "")) == (types.A2A_MESSAGE, "yes")
        (closed,) = await fixture.bench.recorded(types.A2A_CHANNEL_CLOSED)
        assert closed.value("turn_id", str, "") == "turn of 2"

    with_fixture(play)


@pytest.mark.certifies(219)
@pytest.mark.parametrize(("stream", "days"), [({}, 7), ({"channel_retention_hours": 48}, 2)])
def test_the_record_is_deleted_after_its_retention_and_not_before(stream, days) -> None:
    async def play(fixture: Fixture) -> None:
        channel = await fixture.opened()
        await fixture.keep(channel, "yes")
        await fixture.complete(channel)
        await fixture.sweep()
        fixture.clock.at += timedelta(days=days) - timedelta(seconds=1)
        still_open = await fixture.opened("a2a-ffffffffffff")
        await fixture.sweep()
        assert await fixture.state() == "closed"
        fixture.clock.at += timedelta(seconds=1)
        await fixture.sweep()
        assert await fixture.state() == "gone"
        assert await fixture.state(still_open.id) == "open"

    with_fixture(play, **stream)


@pytest.mark.certifies(272)
def test_the_sweep_does_nothing_with_an_unconfirmed_lease() -> None:
    async def play(fixture: Fixture) -> None:
        await fixture.opened()
        fixture.clock.at += timedelta(hours=5)
        fixture.session.start_until = 0.0
        await fixture.sweep()
        assert await fixture.state() == "open"
        fixture.session.start_until = 1.0
        await fixture.sweep()
        assert await fixture.state() == "closed"

    with_fixture(play)


def test_an_answer_wins_the_race_against_an_expiring_sweep() -> None:
    async def play(fixture: Fixture) -> None:
        channel = await fixture.opened()
        (seen,) = await fixture.channels.all()
        fixture.clock.at += timedelta(hours=2)
        assert await fixture.keep(channel, "yes") == ""
        given_up = ChannelReply(text="idle", at=fixture.clock.at, trace=Trace.root())
        assert await fixture.channels.advance_as_seen(seen, AnswerStored(given_up)) is None
        await fixture.complete(channel)
        await fixture.sweep()
        (message,) = await fixture.mail()
        assert message.value("text", str, "") == "yes"

    with_fixture(play)


def test_an_unreadable_ledger_expires_no_channel() -> None:
    async def play(fixture: Fixture) -> None:
        channel = await fixture.opened()
        await fixture.keep(channel, "yes")
        fixture.clock.at += timedelta(hours=2)

        async def unreadable(*_: object) -> bool:
            raise StoreUnavailable("the ledger does not answer")

        has, fixture.bench.ledger.has = fixture.bench.ledger.has, unreadable  # type: ignore[method-assign]
        await fixture.sweep()
        assert await fixture.state() == "answered"
        fixture.bench.ledger.has = has  # type: ignore[method-assign]
        await fixture.complete(channel)
        await fixture.sweep()
        assert [one.value("text", str, "") for one in await fixture.mail()] == ["yes"]

    with_fixture(play)


@pytest.mark.certifies(220)
def test_one_closer_wins_and_the_sweep_publishes_the_missing_event() -> None:
    async def play(fixture: Fixture) -> None:
        channel = await fixture.opened()
        await fixture.keep(channel, "yes")
        await fixture.complete(channel)
        _, won = await fixture.channels.advance(channel.id, AnswerDelivered(fixture.clock.at))
        _, again = await fixture.channels.advance(channel.id, AnswerDelivered(fixture.clock.at))
        assert (won, again) == (True, False)
        assert await fixture.bench.recorded(types.A2A_CHANNEL_CLOSED) == []
        await fixture.sweep()
        await fixture.sweep()
        assert len(await fixture.bench.recorded(types.A2A_CHANNEL_CLOSED)) == 1

    with_fixture(play)


@pytest.mark.quick
@pytest.mark.certifies(219, 1984)
@pytest.mark.parametrize(
    ("ahead", "is_sent", "paused", "hours"),
    [(1, True, False, 24), (101, True, False, 24), (1, True, True, 1), (1, False, False, 1)],
    ids=["queued", "behind what can be read", "paused", "lost"],
)
def test_a_question_in_the_mailbox_has_a_day(ahead, is_sent, paused, hours) -> None:
    async def play(fixture: Fixture) -> None:
        channel = await fixture.opened()
        others = [Event.new("other", at=START, trace=Trace.root()) for _ in range(ahead)]
        for event in others + [wakes.request(channel)] * is_sent:
            await fixture.bench.queue.publish(topics.inbox("qa"), event)
        fixture.paused = paused
        fixture.clock.at += timedelta(hours=hours, seconds=-1)
        await fixture.sweep()
        assert await fixture.state() == "open"
        fixture.clock.at += timedelta(seconds=1)
        await fixture.sweep()
        (notice,) = await fixture.mail()
        assert {1: "for an hour", 24: "for a day"}[hours] in notice.value("text", str, "")

    with_fixture(play)


@pytest.mark.quick
@pytest.mark.certifies(1985)
@pytest.mark.parametrize("state", [RunState.ASKING, RunState.RUNNING])
def test_the_asker_is_told_of_a_seat_that_was_removed_while_it_waited(state) -> None:
    async def play(fixture: Fixture) -> None:
        origin = Origin(turn_id="t", triggers=(wakes.request_id((await fixture.opened()).id),))
        run = Run(handle="qa", run_id="r", origin=origin, opened_at=START, state=state)
        await RunStore(fixture.bench.client.store).create(run)
        fixture.clock.at += timedelta(hours=2)
        await fixture.sweep()
        assert await fixture.state() == "open"
        fixture.company = parse_company(COMPANY.replace(", {name: Qa, handle: qa}", ""))
        await fixture.sweep()
        (notice,) = await fixture.mail()
        assert "qa is no seat of this company any more" in notice.value("text", str, "")

    with_fixture(play)
