"""Lists, shows and replays dead letters, for `crewlet dlq`.

A dead letter is a message that has failed for good. A replay puts a copy back into its mailbox and
then drops the letter. It first writes a row into the ledger of finished turns, so that a replay
that a crash has interrupted is finished later, and never runs twice.
"""

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import aclosing, suppress
from datetime import datetime
from typing import Any, Final

import msgspec
from msgspec import Struct

from actors.ports import Clock
from crewlet import topics
from crewlet.broker.dead_letter_reads import LetterHead, copy_id, event_of, head_of, letter_heads
from crewlet.broker.port import CompanyBroker, DeadLetter
from crewlet.common.wording import counted
from crewlet.errors import StoreUnavailable
from crewlet.events import Event
from crewlet.node.tasks.open_work import messages_in
from crewlet.node.tasks.rows import TaskRows
from crewlet.turns.ledger.store import Ledger, LedgerRow, ledger_key, message_key
from crewlet.turns.messages.constituent import lenient_constituent_of

READS_AT_ONCE: Final = 16
"""How many rows of the ledger are read at a time."""


class LetterRow(Struct, frozen=True, kw_only=True):
    """A dead letter in a listing. `at` is when it failed, and `sent_at` the time of its event."""

    id: str
    handle: str
    topic: str
    group: str
    reason: str
    deliveries: int
    at: datetime
    event_id: str
    type: str
    size: int
    sent_at: datetime | None = None


class ReplayRow(Struct, frozen=True, kw_only=True):
    """The result of one replay. `message_id` is the id of the republished copy."""

    id: str
    event_id: str = ""
    message_id: str = ""
    replayed: bool = False  # true only if this call has stored the copy
    note: str = ""


def row_of(letter: LetterHead) -> LetterRow:
    return LetterRow(
        id=letter.id,
        handle=letter.handle,
        topic=letter.mailbox.topic,
        group=letter.mailbox.group,
        reason=letter.reason,
        deliveries=letter.deliveries,
        at=letter.at,
        event_id=letter.event.id,
        type=letter.event.type,
        size=letter.size,
        sent_at=letter.event.at,
    )


def summary_of(letter: DeadLetter) -> str:
    row = row_of(head_of(letter))
    return (
        f"{row.handle or row.topic}: {row.type or 'a message'} became dead letter {row.id} "
        f"after {counted(row.deliveries, 'attempt')}: {row.reason}"
    )


def shown(letter: DeadLetter) -> dict[str, Any]:
    """Return the letter's `LetterRow` as a dict, with its body: an event as JSON, else as text."""
    row: dict[str, Any] = msgspec.to_builtins(row_of(head_of(letter)))
    if event_of(letter) is not None:
        row["event"] = msgspec.Raw(letter.body)
    else:
        row["event"] = letter.body.decode("utf-8", "replace")
    return row


async def oldest_first(broker: CompanyBroker, ids: Sequence[str]) -> list[str]:
    """Sort the ids, of dead letters or of their events, by when the messages were sent.

    Unknown ids go last. The order of the failures would not do: a message that is tried longer
    fails later."""
    if len(ids) < 2:
        return list(ids)
    rank: dict[str, int] = {}
    for number, head in enumerate(_in_send_order(await letter_heads(broker))):
        rank[head.id] = rank[head.event.id] = number
    return sorted(ids, key=lambda id: (id not in rank, rank.get(id, 0)))


def _in_send_order(heads: Iterable[LetterHead]) -> list[LetterHead]:
    return sorted(heads, key=lambda head: (head.event.at or head.at, int(head.id)))


async def finish_interrupted_replays(broker: CompanyBroker, ledger: Ledger, clock: Clock) -> None:
    """Finish each replay that has begun and has not dropped its dead letter, as after a kill.

    Raises StoreUnavailable or a BrokerError."""
    heads = _in_send_order(head for head in await letter_heads(broker) if head.handle)
    for start in range(0, len(heads), READS_AT_ONCE):
        batch = heads[start : start + READS_AT_ONCE]
        begun = await asyncio.gather(*(ledger.has(one.handle, copy_id(one)) for one in batch))
        for head, has_begun in zip(batch, begun, strict=True):
            if has_begun:
                await replay(broker, ledger, clock, head.id, dry_run=False)


async def replay(
    broker: CompanyBroker,
    ledger: Ledger,
    clock: Clock,
    id: str,
    *,
    dry_run: bool,
    seats: Iterable[str] = (),
) -> ReplayRow:
    """Republish a dead letter, given by its own id or its event's id.

    The copy has the same event and trace, a new message id and a delivery count of zero. The dead
    letter is dropped only after the broker has stored the copy.

    A seat skips a message that its ledger shows as handled, so those ledger rows are deleted first.
    If that fails, StoreUnavailable is raised and nothing is published. If `id` is not a dead
    letter, the result's `note` says whether one of `seats` has handled an event with that id."""
    letter = await find(broker, id)
    if letter is None:
        return ReplayRow(id=id, note=await _refusal(ledger, id, seats))
    event = event_of(letter)
    topic = letter.mailbox.topic
    row = ReplayRow(id=letter.id, event_id=event.id if event else "", message_id=copy_id(letter))
    blocking = _blocking_keys(letter, event)
    if dry_run:
        ledger_rows = [await ledger.worked(seat, [key]) for seat, key in blocking]
        notes = [
            f"; would delete the ledger row: {_describe(row)}"
            for rows in ledger_rows
            for row in rows.values()
        ]
        return msgspec.structs.replace(row, note=f"would go to {topic}{''.join(notes)}")
    handle = topics.handle_of(topic)
    if handle and await ledger.has(handle, row.message_id):  # an earlier replay has begun
        if copy_state := await _state_of_copy(broker, ledger, handle, letter, row):
            await broker.drop_dead_letter(letter.id)
            return msgspec.structs.replace(row, note=f"it was replayed before, and {copy_state}")
    elif handle:
        for seat, key in blocking:
            await ledger.forget(seat, key)
        # With this row, `finish_interrupted_replays` can finish the replay after a crash.
        id = row.message_id
        await ledger.record(handle, [id], turn_id=id, node="", at=clock.now())
    tasks = TaskRows(broker.store, clock)
    if event is not None and handle:
        await tasks.mark_replayed(handle, event, letter)
    receipt = await broker.publish(topic, letter.body, message_id=row.message_id)
    await broker.drop_dead_letter(letter.id)
    if event is not None and handle:
        with suppress(StoreUnavailable):  # without it, a listing searches the inbox
            await tasks.mark_stored(handle, event, receipt.position)
    if receipt.duplicate:
        return msgspec.structs.replace(row, note="already replayed a moment ago")
    return msgspec.structs.replace(row, replayed=True, note=f"to {topic}")


async def _state_of_copy(
    broker: CompanyBroker, ledger: Ledger, handle: str, letter: DeadLetter, row: ReplayRow
) -> str:
    """Say where the copy from an interrupted replay is now, or return '' if it was never stored.

    The broker's duplicate check cannot tell, because it forgets an id after two minutes. The
    mailbox is read first, because a message leaves it only after its end is stored.
    """
    async with aclosing(messages_in(broker, letter.mailbox)) as messages:
        async for message, _ in messages:
            if message.message_id == row.message_id:
                return "waits in the mailbox"
    # A replay deletes the event's rows before it begins, so any row here is of the copy.
    if worked := await ledger.with_result(handle, row.event_id):
        return _describe(worked)
    for head in await letter_heads(broker, topic=letter.mailbox.topic):
        if head.message_id == row.message_id:
            return f"became dead letter {head.id}"
    return ""


async def find(broker: CompanyBroker, id: str) -> DeadLetter | None:
    """Return the dead letter with this id, or None.

    `id` may also be the id of its event, because errors, recorded events and logs show that one.
    """
    if (found := await broker.dead_letter(id)) is not None or id.isdigit() or not id:
        return found
    newest = next((head for head in await letter_heads(broker) if head.event.id == id), None)
    return None if newest is None else await broker.dead_letter(newest.id)


async def _refusal(ledger: Ledger, id: str, seats: Iterable[str]) -> str:
    """Explain why there is nothing to replay.

    If a turn has finished or abandoned the message, its text is not kept, so the operator has to
    send it again."""
    for seat in seats:
        if row := (await ledger.worked(seat, [id])).get(id):
            return (
                f"no dead letter: {_describe(row)} (ledger row {ledger_key(seat, id)}); "
                f'`crewlet send {seat} "..."` sends a new task'
            )
    return "no such dead letter: it was replayed or dropped, or never existed"


def _blocking_keys(letter: DeadLetter, event: Event | None) -> list[tuple[str, str]]:
    """Return, as (seat, id), the ledger rows that would make the seat skip the replayed copy.

    One is for the event. Another is for the vendor's message, such as a chat post, if there is one.
    """
    handle = topics.handle_of(letter.mailbox.topic)
    if event is None or handle is None:
        return []
    keys = (event.id, message_key(lenient_constituent_of(event).message))
    return [(handle, key) for key in keys if key]


def _describe(row: LedgerRow) -> str:
    at = f"{row.completed_at:%Y-%m-%d %H:%M:%S} UTC"
    return f"turn {row.turn_id} on {row.node} completed it at {at}"
