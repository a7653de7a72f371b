"""Migration: works out from the lease history until when a scheduler has really run.

A delayed task that was due before then has been released, so its timer is a leftover.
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
"""A time without a scheduler that is long enough for an overdue task to have lost its row."""


class LeasePeriod(Struct, frozen=True):
    """The time for which one node held the scheduler's lease, by the broker's clock."""

    since: datetime
    until: datetime


def ran_until(tenures: Sequence[LeasePeriod]) -> datetime | None:
    """Return the time until which the timers were acted on, or None without a tenure.

    A brief tenure after a long absence does not count: that node may not have worked off the
    backlog.
    """
    ran = None
    for one in tenures:
        is_brief = one.until - one.since < LONGEST_BACKLOG
        if ran is None or not is_brief or one.since - ran < LONG_ABSENCE:
            ran = one.until
    return ran


def awake_until(signs: Sequence[datetime]) -> datetime:
    """Return the last time at which a node was surely running.

    `signs` are the times of its session's last renewals and of its end, which are normally seconds
    apart. A long gap means that the machine slept, and the node may have stopped right after it
    woke.
    """
    gaps = (before for before, after in pairwise(signs) if after - before > LONGEST_BACKLOG)
    return next(gaps, signs[-1])


async def scheduler_ran_until(store: KeepsReplaced) -> datetime | None:
    """Return until when a scheduler has run, or None if none is known. Raises StoreUnavailable."""
    writes = await store.writes(LEASES, lease_key(f"{WORKER}scheduler"))
    rows = [(lease, one.at) for one in writes if (lease := lease_of(one.entry)) is not None]
    tenures = []
    for index, (lease, at) in enumerate(rows):
        if not lease.released:
            ends = [end for row, end in rows[index + 1 : index + 2] if row.released]
            renewals = await _renewals(store, lease)
            tenures.append(
                LeasePeriod(at, max(at, awake_until(sorted([*renewals, *ends]) or [at])))
            )
        elif index == 0:  # a release whose acquisition is no longer in the log
            tenures.append(
                LeasePeriod(at, awake_until(sorted([*await _renewals(store, lease), at])))
            )
    return ran_until(tenures)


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
