"""Makes the pull requests for one base branch merge one at a time.

There are two queues. The fleet keeps one for each base. A forge may also have a merge queue of its
own, which a pull request enters when it is merged there. This module reads the first, and takes a
pull request out of the second.

A `Visit` is one read of a pull request with the steps that follow it.
"""

from contextlib import suppress
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from crewlet.features.landing.checks.machine import queue
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.pull_inputs import Dequeued, PullSnapshot
from crewlet.features.landing.checks.machine.snapshot_rules import head_of, pull_of
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.features.landing.forge.forges import seats_by_repository
from crewlet.features.landing.forge.links import repository_key
from crewlet.features.landing.forge.pulls.visit import Visit
from crewlet.features.outbound.failure import PostFailed

MAX_FAILURE_CHARS: Final = 300


async def with_queue_position(visit: Visit, snapshot: PullSnapshot) -> PullSnapshot:
    """Return a copy of `snapshot` that says whether another pull request is ahead in our queue.

    The other branches are read only if this one is queued or is otherwise ready to merge.
    """
    is_in_queue = _is_in_queue(visit.landing) or _is_in_queue(
        queue.after_reading(visit.landing, snapshot)
    )
    if not is_in_queue:
        return snapshot
    waits_in_queue = await _is_another_ahead(visit)
    return replace(snapshot, waits_in_queue=waits_in_queue, at=visit.host.clock.now())


async def is_overtaken(visit: Visit) -> bool:
    """Whether another pull request turns out to go first.

    Two may both have found the queue empty. Once both entries are stored, the earlier one wins.
    """
    return _is_in_queue(visit.landing) and await _is_another_ahead(visit)


async def leave_forges_queue(visit: Visit) -> bool:
    """Take the pull request out of the forge's merge queue, and return whether this call did.

    If the call fails, people are told, and no error is raised. If the forge had already removed it,
    the next read finds out why, and stops the merge.
    """
    head = head_of(visit.landing)
    if head.queued_since is None:
        return False
    number = visit.pull.number
    try:
        has_left = await visit.forge.leave_queue(number, head.queue_request)
    except PostFailed as failure:
        await visit.apply(Dequeued(one_line(str(failure), MAX_FAILURE_CHARS)))
        marker = f"queued-{head.queued_since.timestamp():.0f}"
        with suppress(PostFailed):  # the person also learns it from the item
            await visit.forge.comment_once(number, queue.still_in_queue(visit.landing), marker)
        return False
    if not (has_left or await _has_never_entered(visit, head.queued_since)):
        return False
    await visit.apply(Dequeued())
    return True


async def _has_never_entered(visit: Visit, since: datetime) -> bool:
    """Whether the request to enter the queue was lost without a trace.

    The forge then never reports that the pull request has left, so the node would wait for ever.
    """
    number = visit.pull.number
    if await visit.forge.left_queue(number, head_of(visit.landing).queue_request, since):
        return False
    return (await visit.forge.pull(number)).state == "open"


def _is_in_queue(landing: Landing) -> bool:
    return head_of(landing).queue_entry is not None or pull_of(landing).due == "merge"


async def _is_another_ahead(visit: Visit) -> bool:
    """Whether a pull request of any seat goes first for this base.

    Seats are matched by the repository's address on the forge, because their URLs may differ.
    """
    seats = seats_by_repository(visit.host.company())[repository_key(visit.forge.address)]
    landings = [landing for seat in seats for landing in await visit.controller.store.open(seat)]
    of_base = (landing for landing in landings if landing.base == visit.landing.base)
    return queue.waits_in_queue(visit.landing, of_base, visit.host.clock.now())
