"""A dead letter runs exactly once more, wherever its replay is cut off."""

import asyncio
import itertools

import pytest

from actors.delivery import Dead, Mailbox, Nak
from crewlet import topics
from crewlet.broker.dead_letter_reads import count_letters
from crewlet.events import encode
from crewlet.node.tasks import dead_letters
from crewlet.node.tasks.dead_letters import replay
from crewlet.node.tasks.rows import TaskRows
from crewlet.turns.ledger.store import message_key
from tests.guards.virtual import virtual
from tests.inbound.inbound_bench import START, Bench, event
from tests.node.conversing import done, talking

INBOX = topics.inbox_of("dev")
SHARED = Mailbox("crewlet.jobs.new", "workers")
TASK = encode(event("e1"))


class Killed(BaseException):
    pass


class Mortal:
    """Passes on each use of an object until `uses` is empty."""

    def __init__(self, inner, uses):
        self._inner, self._uses = inner, uses

    def __getattr__(self, name):
        if next(self._uses, None) is None:
            raise Killed
        return getattr(self._inner, name)


async def with_letter(mailbox=INBOX, body=TASK, bench=None):
    if bench is None:
        await (bench := Bench()).client.start()
    await bench.client.ensure(mailbox)
    await bench.client.publish(mailbox.topic, body, message_id=str(hash(body)))
    (one,) = await bench.client.fetch(await bench.client.attach(mailbox, 0), 1, 1)
    await bench.client.settle([(one, Dead("broken"))])
    return bench, (await bench.client.dead_letters(9))[0]


def complete(bench, id="e1"):
    return bench.ledger.record("dev", [id], turn_id="t1", node="n1", at=START)


@pytest.mark.parametrize("is_worked", [False, True])
@pytest.mark.parametrize("pause_s", [0, 600])
@virtual
async def test_a_repeated_replay_neither_loses_nor_doubles_the_message(is_worked, pause_s):
    for count in itertools.count():
        bench, letter = await with_letter()
        await complete(bench)
        uses = iter(range(count))
        try:
            await replay(
                Mortal(bench.client, uses),
                Mortal(bench.ledger, uses),
                bench.clock,
                "e1",
                dry_run=False,
            )
            break
        except Killed:
            was_sent = bool(await bench.client.peek(INBOX, 9))
        assert not (was_sent and await bench.ledger.has("dev", "e1")), "its turn would be skipped"
        if was_sent and is_worked:
            await complete(bench)
            await bench.client.delete(INBOX)
            await bench.client.ensure(INBOX)
        await asyncio.sleep(pause_s)
        row = await replay(bench.client, bench.ledger, bench.clock, letter.id, dry_run=False)
        waiting = await bench.client.peek(INBOX, 9)
        assert len(waiting) == (0 if was_sent and is_worked else 1), count
        assert await bench.ledger.has("dev", "e1") != bool(waiting)
        assert row.replayed != was_sent and not await bench.client.dead_letters(9)
    assert count > 5


@pytest.mark.parametrize("mailbox", [INBOX, SHARED], ids=["inbox", "shared"])
@pytest.mark.parametrize("body", [TASK, b"no event"], ids=["event", "corrupt"])
@virtual
async def test_any_dead_letter_is_listed_and_can_be_replayed(mailbox, body):
    bench, letter = await with_letter(mailbox, body)
    handle = "dev" if mailbox == INBOX else ""
    assert (await count_letters(bench.client)).by_seat == {handle: 1}
    shown = dead_letters.shown(letter)
    expected = ("e1", "task_assigned", False) if body == TASK else ("", "", True)
    assert (shown["event_id"], shown["type"], isinstance(shown["event"], str)) == expected
    assert shown["handle"] == handle
    assert (
        await replay(bench.client, bench.ledger, bench.clock, letter.id, dry_run=False)
    ).replayed
    assert [one.body for one in await bench.client.peek(mailbox, 9)] == [body]


@virtual
async def test_a_replay_whose_copy_is_stored_already_says_so():
    bench, letter = await with_letter(SHARED)
    row = await replay(bench.client, bench.ledger, bench.clock, letter.id, dry_run=True)
    await bench.client.publish(SHARED.topic, TASK, message_id=row.message_id)
    assert not (
        await replay(bench.client, bench.ledger, bench.clock, letter.id, dry_run=False)
    ).replayed
    assert len(await bench.client.peek(SHARED, 9)) == 1


@pytest.mark.parametrize(
    ("id", "dry_run", "note"),
    [
        ("e1", True, "would delete the ledger row: turn t1 on n1"),
        ("e2", False, "no dead letter: turn t1 on n1"),
        ("e3", False, "no such dead letter"),
    ],
)
@virtual
async def test_a_dry_run_or_a_wrong_id_changes_nothing(id, dry_run, note):
    bench, _ = await with_letter()
    await with_letter(SHARED, b"no event", bench)
    await complete(bench, "e1")
    await complete(bench, "e2")
    row = await replay(
        bench.client, bench.ledger, bench.clock, id, dry_run=dry_run, seats=["ops", "dev"]
    )
    assert note in row.note and not row.replayed
    assert len(await bench.client.dead_letters(9)) == 2 and await bench.ledger.has("dev", "e1")


def test_neither_an_answered_thread_nor_a_callers_id_keeps_the_old_failure():
    async def fails(turn):
        return Nak("broken", retry=False)

    async def test(talk):
        node, talk.work = talk.node, fails
        sent = await node.send("dev", "hello", id="one")
        message = await talk.chat("1718.002", "hello")
        await asyncio.sleep(10)
        await complete(node, message_key(message))
        talk.work = done
        for letter in await node.broker.dead_letters(9):
            await replay(node.broker, node.ledger, node.clock, letter.id, dry_run=False)
        assert not (await TaskRows(node.broker.store, node.clock).get(sent.event.id)).dead_letter
        await asyncio.sleep(10)
        assert len(talk.turns) == 4

    talking(test)


@virtual
async def test_another_waiting_message_is_not_taken_for_the_copy():
    for count in itertools.count():
        bench, letter = await with_letter()
        other = encode(event("e2"))
        await bench.client.publish(INBOX.topic, other, message_id="other")
        try:
            await replay(
                Mortal(bench.client, iter(range(count))),
                bench.ledger,
                bench.clock,
                "e1",
                dry_run=False,
            )
            break
        except Killed:
            await replay(bench.client, bench.ledger, bench.clock, letter.id, dry_run=False)
        assert [one.body for one in await bench.client.peek(INBOX, 9)] == [other, TASK], count
    assert count > 2
