"""Warns of open requests and logins whose seat is missing from a new company file."""

import asyncio
from collections import Counter
from contextlib import suppress
from typing import Final

from actors.admin import Refused
from crewlet.common.wording import counted
from crewlet.company import Company
from crewlet.errors import StoreUnavailable
from crewlet.node.parts import NodeParts
from crewlet.node.seats.removed_seats import MAX_LISTED_SEATS
from crewlet.node.seats.unseated import unseated
from crewlet.turns.runs.state_machine import RunState

TIMEOUT_S: Final = 2.0
"""The time limit for finding the warnings, which must not hold up a start or a revision."""


async def left_behind(node: NodeParts, company: Company) -> list[str]:
    """Return the warnings. Call it before the node switches to `company`."""
    warnings: list[str] = []
    with suppress(Refused, StoreUnavailable, TimeoutError):
        async with asyncio.timeout(TIMEOUT_S):
            warnings += await _request_warnings(node, company)
            warnings += await _login_warnings(node, company)
    more = len(warnings) - MAX_LISTED_SEATS
    return [*warnings[:MAX_LISTED_SEATS], f"and {more} more"] if more > 0 else warnings


async def _request_warnings(node: NodeParts, company: Company) -> list[str]:
    """Warn of each agent that `company` removes while it has open requests."""
    removed = {seat.handle for seat in node.company.agents()}
    removed -= {seat.handle for seat in company.agents()}
    runs = await node.runs.all() if removed else ()
    asking = Counter(run.handle for run in runs if run.state is RunState.ASKING)
    return [
        f"{handle} has {counted(asking[handle], 'open request')}, which cannot be answered "
        f"without the seat; give a role `handle: {handle}`, or reassign its items"
        for handle in sorted(removed & asking.keys())
    ]


async def _login_warnings(node: NodeParts, company: Company) -> list[str]:
    """Warn of each active person whose human seat `company` lacks."""
    if not (company.iam and node.company.iam):
        return []
    people = await node.bindings.people.all()
    return [f"{one.detail}; {one.fix}" for one in unseated(people, company)]
