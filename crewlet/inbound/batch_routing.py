"""Route a batch of webhook deliveries concurrently, in order within each conversation."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final

import structlog
from msgspec import Struct

from actors.delivery import Ack, Defer, Nak, Outcome, PartialOutcome, Partition, ReceivedMessage
from actors.ports import Clock
from crewlet import sources
from crewlet.broker.queue.decode import event_of
from crewlet.events import Event
from crewlet.events.bodies import RawWebhook
from crewlet.sources import Notification, Skip

AT_ONCE: Final = 16
"""Deliveries per batch. Routing one takes several sequential broker requests, and the broker
answers many concurrent requests as fast as one."""

BEGIN_WITHIN_S: Final = 10.0
"""A delivery that has waited this long behind others is requeued without being routed.

The broker would deliver it again after 20 s anyway (tests/contract.md 278).
"""

LATE: Final = "earlier deliveries in the batch took too long"

log = structlog.get_logger(__name__)


class ParsedDelivery(Struct, frozen=True):
    """A parsed delivery. For an invalid webhook, `raw` is None and `fault` says what is wrong."""

    event: Event
    raw: RawWebhook | None = None
    parsed: Sequence[Notification | Skip] = ()
    fault: str = ""


def read(event: Event) -> ParsedDelivery:
    try:
        raw = event.read(RawWebhook)
        body = raw.body
    except ValueError as error:  # the body is not a RawWebhook, or its base64 is invalid
        return ParsedDelivery(event, fault=str(error))
    return ParsedDelivery(event, raw, sources.parse(raw.vendor, raw.headers, body))


def keys_of(reading: ParsedDelivery) -> frozenset[str] | None:
    """Return the keys of a delivery's conversations. Deliveries that share a key stay in order.

    Return None if a conversation is still unknown, because it needs a lookup.
    """
    found = [one for one in reading.parsed if isinstance(one, Notification)]
    if any(one.verdict == "lookup" for one in found):
        return None
    keys = {key for one in found for key in (one.partition_key, one.conversation_identity)}
    return frozenset((keys | {f"id:{reading.event.id}"}) - {""})


def predecessors(keys: Sequence[Collection[str] | None]) -> Sequence[frozenset[int]]:
    """Return, for each delivery, the earlier ones that it directly waits for.

    A delivery whose keys are None waits for all earlier ones, and all later ones wait for it.
    """
    last: dict[str, int] = {}
    last_without_keys: frozenset[int] = frozenset()
    waits: list[frozenset[int]] = []
    for at, own_keys in enumerate(keys):
        if own_keys is None:
            waits.append(frozenset(range(at)))
            last = {}
            last_without_keys = frozenset({at})
        else:
            waits.append(
                frozenset(last[key] for key in own_keys if key in last) or last_without_keys
            )
            last.update(dict.fromkeys(own_keys, at))
    return waits


Route = Callable[[ParsedDelivery], Awaitable[Outcome]]


async def route_batch(partition: Partition, route: Route, clock: Clock) -> Outcome | PartialOutcome:
    """Route every delivery of the batch. One failure does not stop the others."""
    messages = sorted(partition.messages, key=lambda message: message.delivery.position)
    readings = [read(event_of(message)) for message in messages]
    if len(readings) == 1:
        return await route(readings[0])
    until = clock.monotonic() + BEGIN_WITHIN_S
    tasks = list[asyncio.Task[Outcome]]()

    async def one(reading: ParsedDelivery, waits: Sequence[asyncio.Task[Outcome]]) -> Outcome:
        if waits:
            await asyncio.wait(waits)
        if clock.monotonic() >= until:
            return Defer(LATE, retry_after_s=0.0)
        try:
            return await route(reading)
        except Exception as error:
            log.exception("delivery_not_routed", id=reading.event.id)
            return Nak(f"{type(error).__name__}: {error}")

    async with asyncio.TaskGroup() as group:
        before = predecessors([keys_of(reading) for reading in readings])
        for reading, indices in zip(readings, before, strict=True):
            waits = [tasks[at] for at in sorted(indices)]
            tasks.append(group.create_task(one(reading, waits)))
    return combined_outcome(messages, [task.result() for task in tasks])


def combined_outcome(
    messages: Sequence[ReceivedMessage], outcomes: Sequence[Outcome]
) -> Outcome | PartialOutcome:
    """Combine outcomes: ack what succeeded, and give the rest one outcome, Nak if any failed."""
    pairs = list(zip(messages, outcomes, strict=True))
    done = {message.id for message, outcome in pairs if isinstance(outcome, Ack)}
    left = [outcome for message, outcome in pairs if message.id not in done]
    failed = [outcome.reason for outcome in left if isinstance(outcome, Nak)]
    if not left:
        return Ack()
    rest = Nak("; ".join(failed)[:500]) if failed else left[0]
    return PartialOutcome(tuple(done), rest) if done else rest
