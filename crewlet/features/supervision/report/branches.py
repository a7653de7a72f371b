"""Lists for the report the branches that have passed their check and that nothing will merge.

landing/checks/leftovers.py finds them.
"""

import asyncio
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from crewlet.common.wording import argument
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.store import LandingStore
from crewlet.features.supervision.report.results import Need
from crewlet.framework.feature import Host

CODE: Final = "branch_unmerged"
MAX_BRANCHES: Final = 100


async def unmerged_branches(host: Host, since: datetime) -> list[Need]:
    """Return a row for each branch left unmerged since `since`, up to the newest MAX_BRANCHES.

    Raises StoreUnavailable.
    """
    if not (specs := host.company().workspaces):
        return []
    store = LandingStore(host.store)
    recent = (one for one in await store.unmerged() if one.at >= since)
    # The lander sets `is_left` when a branch's task ends. A removed seat has no lander any more, so
    # its branches count without that mark.
    due = [one for one in recent if one.is_left or one.seat not in specs]
    notes = sorted(due, key=lambda one: one.at)[-MAX_BRANCHES:]
    rows = filter(None, await asyncio.gather(*(store.get(one.id) for one in notes)))
    needs = [need for row in rows if (need := need_of(row, has_seat=row.seat in specs))]
    if needs and (more := len(due) - len(notes)):
        needs[0] = replace(needs[0], text=f"{needs[0].text}; older, not listed: {more}")
    return needs


def need_of(row: Landing, *, has_seat: bool) -> Need | None:
    """Return the report's row for a branch that was left unmerged.

    Return None if work on it has gone on since, or if a request to merge it is open, which has its
    own row.
    """
    if not row.is_unmerged or row.state == "waiting" or (has_seat and row.left_at is None):
        return None
    turn_id = row.source.origin.turn_id
    why = "its task has ended" if has_seat else "its seat or workspace was removed"
    command = f"crewlet turn show {argument(turn_id)}"
    fix = "merge the branch with git, or delete it"
    if has_seat and row.keys:
        key = row.keys[0]
        why = f"{key} was finished without it"
        command = f"crewlet work show {argument(key)}"
    elif has_seat and row.state == "declined":
        why = "its request has expired"
        command = f"crewlet approve {argument(row.request)}"
        fix = f"merge it with `{command}`, or delete the branch"
    passed = "was not checked" if row.check and row.check.skipped else "passed its check"
    return Need(
        kind="alarm",
        id=f"{CODE}.{row.id[:10]}",
        handle=row.seat,
        conversation="",
        since=row.left_at or row.changed_at,
        text=f"{row.branch} {passed} at {row.unmerged[:7]}, and is not merged: {why}",
        turn_id=turn_id,
        command=command,
        code=CODE,
        fix=fix,
    )
