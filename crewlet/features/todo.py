"""A row of a person's inbox."""

from __future__ import annotations

from datetime import datetime
from typing import Literal

from msgspec import Struct


class Todo(Struct, frozen=True, kw_only=True):
    """`id` is that of a run, of a dead letter if `kind` is `failed`, or of a proposed `lesson`.

    `people` may answer; operators that are bound to no person may too. `event_type` is that of a
    failed message."""

    kind: Literal["approval", "question", "loop", "failed", "lesson"]
    id: str
    handle: str
    conversation: str
    since: datetime
    text: str
    turn_id: str = ""
    tool: str = ""
    arguments: str = ""
    people: tuple[str, ...] = ()
    version: int = 0
    event_type: str = ""
