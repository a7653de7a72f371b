"""A replayed dead letter runs even if the ledger lists its event.

Any other id is refused with its ledger row. A replay never reports success without a turn.
"""

import asyncio
from datetime import timedelta

import pytest

from actors.consumer.seat import INBOX
from actors.delivery import Nak
from actors.machines.signals import Hold, Lift
from crewlet.broker.port import DeadLetter
from crewlet.errors import StoreUnavailable
from crewlet.events import decode
from crewlet.node.tasks import dead_letter_alarm
from crewlet.node.tasks.dead_letters import ReplayRow, replay
from crewlet.turn import Abandon, Answered, Turn
from crewlet.turns.ledger.store import ledger_key, message_key
from tests.node.conversing import Talk, talking

HOUR = 3600.0

pytestmark = [pytest.mark.slow, pytest.mark.field("C02")]


async def broken(_: Turn) -> Nak:
    return Nak("broken")


async def declined(_: Turn) -> Abandon:
    return Abandon("the model declined")


async def worked(_: Turn) -> str:
    return "worked"


async def dead_lettered(scene: Talk, count: int = 1) -> list[DeadLetter]:
    """Wait for `count` dead letters, then switch to a working handler."""
    async with asyncio.timeout(HOUR):
        while len(letters := await scene.node.broker.dead_letters(10)) < count:
            await asyncio.sleep(1)
    scene.turns.clear()
    scene.work = worked
    return list(letters)


async def replay_id(scene: Talk, id: str, *, dry_run: bool = False) -> ReplayRow:
    node = scene.node
    seats = [seat.handle for seat in node.company.seats]
    return await replay(node.broker, node.ledger, node.clock, id, dry_run=dry_run, seats=seats)


def event_id(letter: DeadLetter) -> str:
    return decode(letter.body).id


def ids(scene: Talk) -> list[list[str]]:
    return [[event.id for event in turn.events] for turn in scene.turns]


@pytest.mark.certifies(94, 180)
def test_an_abandoned_trigger_is_refused_with_its_ledger_row() -> None:
    async def test(scene: Talk) -> None:
        scene.work = declined
        sent = await scene.node.send("dev", "hello")
        await asyncio.sleep(10)
        (turn,) = scene.turns
        scene.work = worked
        for dry_run in (True, False):
            row = await replay_id(scene, sent.event.id, dry_run=dry_run)
            assert not row.replayed
            assert turn.turn_id in row.note and ledger_key("dev", sent.event.id) in row.note
        await asyncio.sleep(60)
        assert len(scene.turns) == 1 and await scene.waiting() == 0

    talking(test)


@pytest.mark.certifies(94, 180)
def test_an_abandoned_replay_cannot_be_replayed_again() -> None:
    async def test(scene: Talk) -> None:
        scene.work = broken
        await scene.node.send("dev", "hello")
        (letter,) = await dead_lettered(scene)
        scene.work = declined
        assert (await replay_id(scene, letter.id)).replayed
        await asyncio.sleep(60)
        assert ids(scene) == [[event_id(letter)]]
        for id in (letter.id, event_id(letter)):
            row = await replay_id(scene, id)
            assert not row.replayed and row.note
        assert scene.turns[0].turn_id in (await replay_id(scene, event_id(letter))).note
        await asyncio.sleep(60)
        assert len(scene.turns) == 1

    talking(test)


@pytest.mark.certifies(90, 180)
def test_a_dead_letter_runs_although_the_ledger_holds_its_event() -> None:
    """Another turn completed the event. The dry run names that turn and changes nothing."""

    async def test(scene: Talk) -> None:
        scene.work = broken
        await scene.node.send("dev", "hello")
        (letter,) = await dead_lettered(scene)
        at = scene.node.clock.now() - timedelta(minutes=1)
        await scene.node.ledger.record(
            "dev", [event_id(letter)], turn_id="turn-9", node="n9", at=at
        )
        dry = await replay_id(scene, event_id(letter), dry_run=True)
        assert not dry.replayed and dry.id == letter.id
        assert "would delete the ledger row: turn turn-9 on n9" in dry.note
        assert await scene.node.ledger.has("dev", event_id(letter))
        assert (await replay_id(scene, event_id(letter))).replayed, "by the id of its event"
        await asyncio.sleep(60)
        assert ids(scene) == [[event_id(letter)]]
        assert not (await replay_id(scene, letter.id)).replayed
        await asyncio.sleep(60)
        assert len(scene.turns) == 1 and await scene.node.broker.dead_letters(10) == []

    talking(test)


@pytest.mark.certifies(92, 93, 180)
def test_a_dead_letter_runs_although_another_turn_answered_it() -> None:
    async def test(scene: Talk) -> None:
        scene.work = broken
        message = await scene.chat("1718.002", "first")
        (letter,) = await dead_lettered(scene)

        async def along(_: Turn) -> Answered:
            return Answered("both", shown=(message,))

        scene.work = along
        await scene.chat("1718.003", "second")
        await asyncio.sleep(60)
        assert await scene.node.ledger.has("dev", message_key(message))
        scene.turns.clear()
        assert (await replay_id(scene, letter.id)).replayed
        await asyncio.sleep(60)
        assert ids(scene) == [[event_id(letter)]]

    talking(test)


@pytest.mark.certifies(90, 97, 180)
@pytest.mark.parametrize("together", [True, False])
def test_dead_letters_of_one_partition_are_replayed_together_or_alone(together: bool) -> None:
    """Two comments of one partition fail together and become two dead letters."""

    async def test(scene: Talk) -> None:
        async def slow(_: Turn) -> None:
            await asyncio.sleep(30)

        scene.work = slow
        await scene.comment(1, "busy")
        await asyncio.sleep(1)
        scene.work = broken
        await scene.comment(7, "one")
        await scene.comment(7, "two")
        letters = await dead_lettered(scene, 2)
        wanted = [event_id(letter) for letter in letters]
        for letter in letters:
            assert not (await replay_id(scene, letter.id, dry_run=True)).replayed
        for letter in letters if together else letters[:1]:
            assert (await replay_id(scene, letter.id)).replayed
        await asyncio.sleep(60)
        seen = [id for turn in ids(scene) for id in turn]
        assert sorted(seen) == sorted(wanted if together else wanted[:1]), "each once"
        assert {turn.attempt for turn in scene.turns} == {1}
        left = [letter.id for letter in await scene.node.broker.dead_letters(10)]
        assert left == ([] if together else [letters[1].id])

    talking(test)


@pytest.mark.certifies(180)
@pytest.mark.parametrize("waits", [True, False])
def test_an_interrupted_replay_is_not_published_twice(
    monkeypatch: pytest.MonkeyPatch, waits: bool
) -> None:
    """The copy was stored, the dead letter was not dropped, and the broker has forgotten the copy's
    id. The copy is found in the mailbox or in the ledger."""

    monkeypatch.setattr(dead_letter_alarm, "REPLAY_CHECK_S", HOUR)

    async def test(scene: Talk) -> None:
        scene.work = broken
        await scene.node.send("dev", "hello")
        (letter,) = await dead_lettered(scene)
        if waits:
            assert await scene.node.runtime.brake("dev", INBOX, Hold("a person"))
            await asyncio.sleep(1)

        async def cut(id: str) -> bool:
            raise ConnectionError("cut off")

        with monkeypatch.context() as patch, pytest.raises(ConnectionError):
            patch.setattr(scene.node.broker, "drop_dead_letter", cut)
            await replay_id(scene, letter.id)
        await asyncio.sleep(600)
        assert len(scene.turns) == (0 if waits else 1)
        row = await replay_id(scene, letter.id)
        assert not row.replayed
        assert ("waits in the mailbox" if waits else scene.turns[0].turn_id) in row.note
        assert await scene.node.broker.dead_letters(10) == []
        if waits:
            await scene.node.runtime.brake("dev", INBOX, Lift("a person"))
        await asyncio.sleep(60)
        assert ids(scene) == [[event_id(letter)]]

    talking(test)


@pytest.mark.certifies(180)
def test_a_replay_that_never_reached_the_broker_can_be_repeated(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(dead_letter_alarm, "REPLAY_CHECK_S", HOUR)

    async def test(scene: Talk) -> None:
        scene.work = broken
        await scene.node.send("dev", "hello")
        (letter,) = await dead_lettered(scene)

        async def cut(topic: str, body: bytes, **_: object) -> None:
            raise ConnectionError("cut off")

        with monkeypatch.context() as patch, pytest.raises(ConnectionError):
            patch.setattr(scene.node.broker, "publish", cut)
            await replay_id(scene, letter.id)
        await asyncio.sleep(600)
        assert scene.turns == []
        assert (await replay_id(scene, letter.id)).replayed
        await asyncio.sleep(60)
        assert ids(scene) == [[event_id(letter)]]

    talking(test)


@pytest.mark.certifies(180)
def test_a_ledger_failure_keeps_the_dead_letter(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """With the ledger row still there, the copy would be skipped and no turn would run."""

    async def test(scene: Talk) -> None:
        scene.work = broken
        await scene.node.send("dev", "hello")
        (letter,) = await dead_lettered(scene)

        async def away(seat: str, event_id: str) -> None:
            raise StoreUnavailable("away")

        with monkeypatch.context() as patch, pytest.raises(StoreUnavailable):
            patch.setattr(scene.node.ledger, "forget", away)
            await replay_id(scene, letter.id)
        await asyncio.sleep(60)
        assert scene.turns == []
        assert [one.id for one in await scene.node.broker.dead_letters(10)] == [letter.id]
        assert (await replay_id(scene, letter.id)).replayed

    talking(test)
