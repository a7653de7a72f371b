"""The arguments and the answer of `crewlet usage` and `GET /usage`."""

from datetime import date, datetime
from typing import Annotated, Literal

from msgspec import Meta, Struct

from crewlet.storage.statelog.answers import Level

type By = Literal[
    "seat", "unit", "day", "model", "item", "purpose", "outcome", "page", "skill", "schedule"
]


class UsageArgs(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    by: By = "seat"
    seat: Annotated[str, Meta(max_length=200, description="Only this seat.")] = ""
    since: Annotated[date | None, Meta(description="The first day.")] = None
    until: Annotated[date | None, Meta(description="The last day. Default: today.")] = None
    days: Annotated[int, Meta(ge=1, le=181, description="Without `since`: how many days.")] = 30
    read_level: Annotated[Level | None, Meta(description="Usage is always `stale`.")] = None


class UsageRow(Struct, frozen=True, kw_only=True):
    """`tokens` are input and output; input includes the cached ones. The cost leaves out the
    `unpriced_requests`, and has a guess for the `guessed_requests`. `reads` are of pages, `loads`
    of skills and `fires` of schedules."""

    key: str
    turns: int
    turn_seconds: float
    requests: int
    tokens: int
    input_tokens: int
    cached_tokens: int
    output_tokens: int
    cost_usd: float
    unpriced_requests: int
    guessed_requests: int
    reads: int
    loads: int
    fires: int


class UsageReport(Struct, frozen=True, kw_only=True):
    """The days from `since` to `until` in `timezone`. `days` has those with any usage.

    `horizon` is the time of each node's last record; what it did later is missing. `current` is
    false if the answering node could not confirm that it has the log's latest records."""

    by: By
    since: date
    until: date
    timezone: str
    rows: list[UsageRow]
    total: UsageRow
    days: list[UsageRow]
    horizon: dict[str, datetime]
    current: bool
    level: Level = "stale"
