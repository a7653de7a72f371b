"""The JSON frames of `/ws/stream`. The key `type` names each frame (docs/reference/stream.md)."""

from collections.abc import Mapping
from datetime import datetime
from typing import Any

from msgspec import UNSET, Struct, UnsetType, field

from crewlet.common.remedies import Remedy
from crewlet.events.phases import Spend
from crewlet.features.monitoring.alarms.alarm import Alarm
from crewlet.storage.event_store.rows import EventRow
from crewlet.storage.history.answers import Coverage


class LiveSeat(Struct, frozen=True, kw_only=True):
    """The current state of one agent seat.

    - `state` is a code of `crewlet why`, such as idle, working, paused or stuck.
    - `held` says that the seat cannot take mail.
    - `detail` says what it works on, or what holds it.
    - `fix` tells a person how to end the hold, and `remedies` has the verbs that do so.
    - `why` and `advice` are the two parts of `detail` during an outage.
    - `since` is when the state began, or None if that is not known.
    - `waiting`, `in_flight` and `dead` count its messages. They are None while the broker does not
      answer.
    """

    handle: str
    name: str = ""
    unit: str = ""
    node: str = ""
    state: str = "idle"
    held: bool = False
    detail: str = ""
    fix: str = ""
    why: str = ""
    advice: str = ""
    remedies: tuple[Remedy, ...] = ()
    since: datetime | None = None
    waiting: int | None = None
    in_flight: int | None = None
    dead: int | None = None


class Counts(Struct, frozen=True, kw_only=True):
    """Totals over all seats. `states` has the number of seats in each state that occurs."""

    states: Mapping[str, int] = field(default_factory=dict)
    waiting: int | None = None
    in_flight: int | None = None
    dead: int | None = None


class Point(Struct, frozen=True):
    """The events, completed turns and failures of the second `at`, in seconds since the epoch."""

    at: int
    events: int = 0
    turns: int = 0
    failures: int = 0


class MissedDeltas(Struct, frozen=True):
    """What a slow client was not sent: so many deltas, with so many events."""

    frames: int
    events: int


class Snapshot(Struct, frozen=True, kw_only=True, tag="snapshot"):
    """The whole state. It replaces all that the client has.

    - `events` are newest first, and `series` is oldest first.
    - `spend` covers the last 24 hours. It is None if the history did not answer.
    - `missed` says what a slow client was not sent before this frame.
    """

    seq: int
    at: datetime
    node: str
    company: str
    seats: tuple[LiveSeat, ...]
    counts: Counts
    events: tuple[EventRow, ...]
    series: tuple[Point, ...]
    spend: Spend | None
    alarms: tuple[Alarm, ...]
    coverage: Coverage | None
    missed: MissedDeltas | None = None


class Delta(Struct, frozen=True, kw_only=True, tag="delta"):
    """The changes since the frame `seq - 1`. A key that is absent has not changed.

    - `seats` replace the client's seats of the same handle.
    - `stepped` names the seats whose transcripts have new entries.
    - `events` are the newest events, newest first. `left_out` counts the other new ones.
    - `series` replaces the client's points of the same second.
    """

    seq: int
    at: datetime
    seats: tuple[LiveSeat, ...] = ()
    removed: tuple[str, ...] = ()
    stepped: tuple[str, ...] = ()
    events: tuple[EventRow, ...] = ()
    left_out: int = 0
    series: tuple[Point, ...] = ()
    counts: Counts | UnsetType = UNSET
    spend: Spend | UnsetType | None = UNSET
    alarms: tuple[Alarm, ...] | UnsetType = UNSET
    coverage: Coverage | UnsetType | None = UNSET


class Query(Struct, frozen=True, forbid_unknown_fields=True, tag="query"):
    """A client's read of the API: a verb of its table, with that verb's arguments."""

    id: int | str
    verb: str
    args: dict[str, Any] = field(default_factory=dict)


class Answer(Struct, frozen=True, tag="answer"):
    """The reply to the query `id`. `body` is what the verb's GET route returns."""

    id: int | str
    body: Any


class Error(Struct, frozen=True, tag="error"):
    """The query `id` failed; `id` is None for a frame that could not be read.

    `details` has the further fields of the refusal on REST."""

    id: int | str | None
    error: str
    message: str
    details: dict[str, Any] | UnsetType = UNSET


type Frame = Snapshot | Delta | Answer | Error
