"""One schedule of a role or unit, as defined in the company file."""

import hashlib
from functools import cached_property
from typing import Final, Literal

from msgspec import Struct

from crewlet.company.cron import UTC_ZONE, normal

type Scope = Literal["role", "unit"]
type Target = Literal["each", "lead"]

TIMEOUT_S: Final = 86_400.0
"""No handler has a longer timeout, so by default a scheduled turn has its handler's."""

MAX_JITTER_S: Final = 3600


class Schedule(Struct, frozen=True, kw_only=True, dict=True):
    """A task that is sent to some agents whenever a cron rule is due.

    - `scope` says whose schedule it is: a role's handle, or a unit's path joined with `/`.
    - `text` is the task, and `zone` is the time zone of `cron`.
    - `target` says who in a unit gets the task: `each` of its agents, or its `lead`.
    - `targets` are the handles of the agents that get it.
    - `jitter_s` spreads out schedules that are due together; see `shift_s`.
    - `line` is the schedule's line in the company file.
    - `stored_id` is set by the scheduler, which knows whether this is an earlier one after an edit.
    """

    scope_type: Scope
    scope: str
    name: str
    cron: str
    text: str
    zone: str = UTC_ZONE
    target: Target = "each"
    targets: tuple[str, ...] = ()
    timeout_s: float = TIMEOUT_S
    jitter_s: int = 0
    line: int = 0
    stored_id: str = ""

    @property
    def id(self) -> str:
        """The schedule's identity, as 24 hex digits (docs/internals/adr/0015)."""
        return self.stored_id or self.digest

    @cached_property
    def digest(self) -> str:
        """The digest of all but the name and the timeout. It is the id of a new schedule."""
        what = (
            self.scope_type,
            self.scope,
            self.target,
            normal(self.cron),
            self.zone,
            str(self.jitter_s),
            self.text,
        )
        return hashlib.sha256("\0".join(what).encode()).hexdigest()[:24]

    @cached_property
    def shift_s(self) -> int:
        """The delay of each fire, from 0 to `jitter_s` seconds. It derives from the id."""
        return int(self.id, 16) % (self.jitter_s + 1)
