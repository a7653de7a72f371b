"""Lists for the report the branches that have passed their check and that nothing will merge.

landing/checks/background/leftovers.py finds them.
"""

import asyncio
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from crewlet.common.wording import argument
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.storage.landings import LandingStore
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
    # The lander sets `is_left_over` when a branch's task ends. A removed seat has no lander any
    # more, so its branches count without that flag.
    due = [one for one in recent if one.is_left_over or one.seat not in specs]
    entries = sorted(due, key=lambda one: one.at)[-MAX_BRANCHES:]
    landings = filter(None, await asyncio.gather(*(store.get(one.id) for one in entries)))
    needs = [
        need for landing in landings if (need := need_of(landing, has_seat=landing.seat in specs))
    ]
    if needs and (more := len(due) - len(entries)):
        needs[0] = replace(needs[0], text=f"{needs[0].text}; older, not listed: {more}")
    return needs


def need_of(landing: Landing, *, has_seat: bool) -> Need | None:
    """Return the report's row for a branch that was left unmerged.

    Return None if work on it has gone on since, or if a request to merge it is open, which has its
    own row.
    """
    if (
        not landing.is_unmerged
        or landing.state == "waiting"
        or (has_seat and landing.left_over_at is None)
    ):
        return None
    turn_id = landing.last_turn.origin.turn_id
    why = "its task has ended" if has_seat else "its seat or workspace was removed"
    command = f"crewlet turn show {argument(turn_id)}"
    fix = "merge the branch with git, or delete it"
    if has_seat and landing.keys:
        key = landing.keys[0]
        why = f"{key} was finished without it"
        command = f"crewlet work show {argument(key)}"
    elif has_seat and landing.state == "declined":
        why = "its request has expired"
        command = f"crewlet approve {argument(landing.request)}"
        fix = f"merge it with `{command}`, or delete the branch"
    passed = "was not checked" if landing.check and landing.check.skipped else "passed its check"
    commit = landing.unmerged_commit[:7]
    return Need(
        kind="alarm",
        id=f"{CODE}.{landing.id[:10]}",
        handle=landing.seat,
        conversation="",
        since=landing.left_over_at or landing.changed_at,
        text=f"{landing.branch} {passed} at {commit}, and is not merged: {why}",
        turn_id=turn_id,
        command=command,
        code=CODE,
        fix=fix,
    )
