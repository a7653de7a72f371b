"""Counts how often a seat loads each skill, and marks those that it has long left unused."""

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Final, Literal

from msgspec import Struct

from crewlet.broker.coordination.store import MEMORY
from crewlet.broker.coordination.table import StoreTable
from crewlet.errors import StoreUnavailable
from crewlet.events.bodies import (
    SkillArchived,
    SkillRevived,
    SkillStaled,
    SkillTelemetryWriteFailed,
)
from crewlet.features.knowledge.learning.events import publish
from crewlet.features.knowledge.skills.shelf import Skill
from crewlet.framework.feature import Host
from crewlet.turns.contract.turn import Turn

STALE_AFTER: Final = timedelta(days=30)
ARCHIVED_AFTER: Final = timedelta(days=90)

Age = Literal["active", "stale", "archived"]

_EVENTS: Final = {"active": SkillRevived, "stale": SkillStaled, "archived": SkillArchived}


class Use(Struct, frozen=True, omit_defaults=True):
    """One seat's use of one skill. `at` is its last load, or else when it was first offered."""

    at: datetime
    loads: int = 0
    age: Age = "active"


Uses = dict[str, Use]
"""By the id of the skill's page."""

USES: Final = StoreTable(
    MEMORY, "{handle}.skills", Uses, until="the seat is retired", erasure="no_text"
)


def aged(skill: Skill, use: Use | None, now: datetime, *, loaded: bool = False) -> Use:
    """Return the use with its age at `now`, or with one more load if it was just `loaded`.

    The age counts from the last load or edit. A skill that is tied to tools never ages.
    """
    use = use or Use(now)
    if loaded:
        return Use(now, use.loads + 1)
    is_tool_skill = skill.file is not None and bool(skill.file.tools)
    idle = timedelta() if is_tool_skill else now - max(use.at, skill.edited)
    age: Age = "active" if idle < STALE_AFTER else "stale" if idle < ARCHIVED_AFTER else "archived"
    return Use(use.at, use.loads, age)


async def uses_of(host: Host, handle: str) -> Uses:
    """Return the seat's use of each skill. Raises StoreUnavailable."""
    return await USES.get(host.store, handle) or {}


async def update(host: Host, turn: Turn, skills: Mapping[str, Skill], loaded: str = "") -> Uses:
    """Age the seat's skills, count a load of the skill `loaded`, and return the new uses.

    Each change of age is published. An outage of the store is not raised.
    """
    handle = turn.seat.handle
    now = host.clock.now()
    new: Uses = {}

    def changed(old: Uses) -> Uses:
        nonlocal new
        new = {s.id: aged(s, old.get(s.id), now, loaded=s.name == loaded) for s in skills.values()}
        return new

    try:
        old = (await USES.change(host.store, handle, changed, {})).before
    except StoreUnavailable as error:
        if loaded:
            failed = SkillTelemetryWriteFailed(
                agent_role=handle, turn_id=turn.turn_id, skill=loaded, reason=str(error)
            )
            publish(host, failed, turn)
        return new
    for name, skill in skills.items():
        if skill.id in old and (age := new[skill.id].age) != old[skill.id].age:
            publish(host, _EVENTS[age](agent_role=handle, turn_id=turn.turn_id, skill=name), turn)
    return new
