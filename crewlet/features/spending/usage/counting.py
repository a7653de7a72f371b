"""Turns stored events into the record of a seat's day. No I/O."""

from collections import defaultdict
from collections.abc import Iterator
from datetime import date
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.events import types
from crewlet.events.bodies.tasks import FIRED
from crewlet.events.phases import Amount, Round, Spend
from crewlet.features.spending.usage.records import (
    MAX_ENTRIES,
    NOTHING,
    Amounts,
    Entries,
    SeatDay,
    add_to,
    largest,
)
from crewlet.storage.event_store.added import NewEvent
from crewlet.storage.event_store.rows import NANO

KNOWLEDGE_READ: Final = "knowledge_read"
SKILL_USED: Final = "skill_used"
SCHEDULE_FIRED: Final = "scheduled_task_fired"

COUNTED_TYPES: Final = (
    types.AGENT_TURN_COMPLETED,
    types.AGENT_PHASE_COMPLETED,
    types.AUXILIARY_SPEND,
    SCHEDULE_FIRED,
    KNOWLEDGE_READ,
    SKILL_USED,
)

MAX_KEY_CHARS: Final = 300
MAX_COUNTED: Final = 10 * MAX_ENTRIES
"""The most keys of one dimension in memory. Beyond it, the smaller half joins `(other)`."""

type Counted = tuple[Amounts, dict[str, str]]
"""Amounts, and the key under which they count for each dimension, such as `model` or `item`."""


class _Page(Struct):
    id: str = ""
    container: str = ""
    title: str = ""


class _Fields(Struct):
    """What is read of any counted event. Skipping the rest makes it several times faster."""

    outcome: str = ""
    duration_s: Amount = 0.0
    rounds: tuple[Round, ...] = ()
    purpose: str = "turn"
    schedule: str = ""
    via: str = ""
    pages: tuple[_Page, ...] = ()
    skill: str = ""


_FIELDS: Final = msgspec.json.Decoder(_Fields)


def counted(event: NewEvent) -> Iterator[Counted]:
    """Yield what one stored event adds to the usage."""
    try:
        body = _FIELDS.decode(event.body)
    except msgspec.MsgspecError, RecursionError:
        return  # any program may publish an event under these names
    if event.type == types.AGENT_TURN_COMPLETED:
        amounts = Amounts(turns=1, turn_ms=round(1000 * body.duration_s))
        yield amounts, {"outcome": body.outcome, "item": event.item}
    elif event.type == SCHEDULE_FIRED:
        if body.outcome == FIRED:
            yield Amounts(fires=1), {"schedule": body.schedule}
    elif event.type == KNOWLEDGE_READ:
        for page in body.pages if body.via != "search" else ():  # a hit is not a read
            name = "/".join(filter(None, (page.container, page.title))) or page.id
            yield Amounts(reads=1), {"page": name}
    elif event.type == SKILL_USED:
        yield Amounts(loads=1), {"skill": body.skill}
    else:
        for model in dict.fromkeys(one.model for one in body.rounds):
            spend = Spend.of(one for one in body.rounds if one.model == model)
            yield _amounts(spend), {"model": model, "item": event.item, "purpose": body.purpose}


def _amounts(spend: Spend) -> Amounts:
    return Amounts(
        requests=spend.rounds,
        input_tokens=spend.input_tokens,
        output_tokens=spend.output_tokens,
        cached_tokens=spend.cached_tokens,
        nano_usd=round(spend.cost_usd * NANO),
        unpriced_requests=spend.unpriced_rounds,
        guessed_requests=spend.guessed_rounds,
    )


class _Sums:
    def __init__(self) -> None:
        self.total = NOTHING
        self.by: dict[str, Entries] = defaultdict(dict)


class SeatCount:
    """Counts one seat's day from its events. `published` is the record that the log has.

    The count must never fall below that record. Events up to the record's last one are summed in
    `_earlier`, and newer ones in `_later`. If `_earlier` comes out smaller than the record, the
    event store has lost events, and the record is used in its place.
    """

    def __init__(self, day: date, seat: str, published: SeatDay[Entries] | None) -> None:
        empty = SeatDay[Entries](day=day, seat=seat, through=0, total=NOTHING, by={})
        self._published = published or empty
        self._through = self._published.through
        self._earlier = _Sums()
        self._later = _Sums()

    def add(self, event: NewEvent) -> None:
        sums = self._earlier if event.at <= self._published.through else self._later
        for amounts, keys in counted(event):
            self._through = max(self._through, event.at)
            sums.total += amounts
            for dimension, key in keys.items():
                add_to(sums.by[dimension], {key[:MAX_KEY_CHARS]: amounts})
                if len(sums.by[dimension]) > MAX_COUNTED:
                    sums.by[dimension] = largest(sums.by[dimension], MAX_COUNTED // 2)

    def encoded(self, max_bytes: int) -> bytes:
        """Return the record as JSON, or b"" if it is empty.

        If it exceeds `max_bytes`, the number of keys in each dimension is halved until it fits.
        """
        is_whole = self._earlier.total.covers(self._published.total)
        earlier = self._earlier if is_whole else self._published
        by: dict[str, Entries] = defaultdict(dict)
        for dimension, entries in (*earlier.by.items(), *self._later.by.items()):
            add_to(by[dimension], entries)
        most = MAX_ENTRIES
        while by:
            record = SeatDay[Entries](
                day=self._published.day,
                seat=self._published.seat,
                through=self._through,
                total=earlier.total + self._later.total,
                by={dimension: largest(by[dimension], most) for dimension in sorted(by)},
            )
            if len(body := msgspec.json.encode(record)) <= max_bytes or not most:
                return body
            most //= 2
        return b""
