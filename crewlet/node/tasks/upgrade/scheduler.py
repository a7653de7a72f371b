"""Migration: finds the last time at which a scheduler was acting on timers.

The scheduler puts each delayed task into its inbox when it is due, and then deletes its timer. So a
timer that is still stored, although it was due before that time, is a leftover (see returned.py).
The time comes from the broker's history of the scheduler's lease.
"""

from collections.abc import Sequence
from datetime import datetime, timedelta
from itertools import pairwise
from typing import Final

from msgspec import Struct

from actors.fleet.lease import NODE, WORKER, Lease
from crewlet.broker.coordination.archive import KeepsReplaced
from crewlet.broker.coordination.leases import lease_of
from crewlet.broker.coordination.store import LEASES, lease_key
from crewlet.node.tasks.upgrade.returned import LONGEST_BACKLOG

LONG_ABSENCE: Final = timedelta(days=1)
"""After this long without a scheduler, an overdue task may have lost its row to the row's TTL."""


class LeasePeriod(Struct, frozen=True):
    """The time for which one node held the scheduler's lease, by the broker's clock."""

    since: datetime
    until: datetime


def ran_until(periods: Sequence[LeasePeriod]) -> datetime | None:
    """Return the time until which timers were acted on, or None if no node had the lease.

    A short period after a long absence does not count, because that node may have stopped before it
    had released all overdue tasks.
    """
    last_run = None
    for period in periods:
        is_brief = period.until - period.since < LONGEST_BACKLOG
        if last_run is None or not is_brief or period.since - last_run < LONG_ABSENCE:
            last_run = period.until
    return last_run


def awake_until(alive_times: Sequence[datetime]) -> datetime:
    """Return the last time at which a node was surely running.

    `alive_times` are the times of its session's last renewals and of its end, which are normally
    seconds apart. A long gap means that the machine slept, and the node may have stopped right
    after it woke.
    """
    gaps = (before for before, after in pairwise(alive_times) if after - before > LONGEST_BACKLOG)
    return next(gaps, alive_times[-1])


async def scheduler_ran_until(store: KeepsReplaced) -> datetime | None:
    """Return until when a scheduler has run, or None if none is known. Raises StoreUnavailable."""
    writes = await store.writes(LEASES, lease_key(f"{WORKER}scheduler"))
    lease_writes = [(lease, one.at) for one in writes if (lease := lease_of(one.entry)) is not None]
    periods = []
    for index, (lease, at) in enumerate(lease_writes):
        if not lease.released:
            release_times = [
                end for row, end in lease_writes[index + 1 : index + 2] if row.released
            ]
            renewals = await _renewals(store, lease)
            periods.append(
                LeasePeriod(at, max(at, awake_until(sorted([*renewals, *release_times]) or [at])))
            )
        elif index == 0:  # a release whose acquisition is no longer in the log
            periods.append(
                LeasePeriod(at, awake_until(sorted([*await _renewals(store, lease), at])))
            )
    return ran_until(periods)


async def _renewals(store: KeepsReplaced, lease: Lease) -> list[datetime]:
    """Return the times at which the session that held this lease was renewed.

    The session's end is left out, because a peer may write it days after the node has died. So are
    the node's later sessions, which did not hold the lease.
    """
    return [
        write.at
        for write in await store.writes(LEASES, lease_key(NODE + lease.node))
        if (row := lease_of(write.entry)) and row.epoch == lease.session and not row.released
    ]
