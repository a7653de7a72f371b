"""The queue of the pull requests for one base. No I/O.

Each merge moves the base, and so outdates the checks of all other pull requests. If all were
checked again after each merge, ten would need 45 further checks. So they go one at a time:

1. A pull request gets a `QueueEntry` when snapshot_rules.py finds that only its merge is missing.
2. It waits until no other landing has an earlier entry.
3. As the first, it is checked on the current base, unless its last check was on that commit.
4. The pull watcher asks the forge to merge it. If the forge demands an up-to-date branch, the pull
   watcher pushes the checked merge, and the pull request stays the first while CI tests that.

The pull watcher is in forge/pulls/.

No list is stored. Each landing has its own entry, so all seats and nodes find the same order.

One pull request must not hold up the rest. It leaves the queue if it fails or needs a person. If
the forge does not merge it, it also gets a `Setback`: it stays out until a review, a result of CI
or the approval changes, because another try would end the same way.

Start at `after_reading`, which has steps 1 to 3; `after_postponing` has step 4. Both tell the pull
watcher its next step in `Pull.due`. GitHub's own merge queue is another queue, after this one.
"""

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Final

from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.common.wording import argument
from crewlet.features.landing.checks.machine import snapshot_rules
from crewlet.features.landing.checks.machine.landing import Comment, Landing
from crewlet.features.landing.checks.machine.pull import QueueEntry, Setback, SetbackKind
from crewlet.features.landing.checks.machine.pull_inputs import Dequeued, Postponed, PullSnapshot
from crewlet.features.landing.checks.machine.reason import Merge, ruling
from crewlet.features.landing.checks.machine.snapshot_rules import (
    head_of,
    pull_of,
    waiting_for_forge,
    waiting_for_person,
    with_head,
    with_pull,
)
from crewlet.features.landing.checks.machine.transitions import with_effects

MAX_TRIES: Final = 3
"""On how many commits of the base the first in the queue is tried, before a person is asked."""

ENTRY_TTL: Final = timedelta(minutes=12)
"""How long an entry lasts unless a read renews it. So a seat that has stopped blocks no other."""

UNDECIDED_FOR: Final = timedelta(minutes=10)
"""How long the first waits for the forge to work out whether it can merge."""

SLOW_CHECK_FACTOR: Final = 3
SLOW_CHECK_GRACE: Final = timedelta(minutes=1)
"""A check keeps its entry for SLOW_CHECK_FACTOR times its last duration, plus this."""

_LAST: Final = datetime.max.replace(tzinfo=UTC)


def waits_in_queue(landing: Landing, landings: Iterable[Landing], now: datetime) -> bool:
    """Whether another of `landings`, which are for the same base, goes first."""
    others = (one for one in landings if one.id != landing.id and _is_queued(one, now))
    return any(_rank(one, now) < _rank(landing, now) for one in others)


def _is_queued(landing: Landing, now: datetime) -> bool:
    entry = head_of(landing).queue_entry
    return landing.state == "submitted" and entry is not None and now < entry.until


def _rank(landing: Landing, now: datetime) -> tuple[datetime, datetime, str]:
    """Return the sort key in the queue: the oldest entry goes first.

    A landing that has reached the front stays there, even if an older entry is renewed.
    """
    if (entry := head_of(landing).queue_entry) is None:
        return _LAST, _LAST, landing.id
    first_since = entry.first_since if now < entry.until else None
    return first_since or _LAST, entry.since, landing.id


def after_reading(landing: Landing, snapshot: PullSnapshot) -> Landing:
    """Apply one read of the forge. A merge stays due only if the landing is first, and checked."""
    if snapshot.left_queue:
        why = f"a person: {snapshot.left_queue}"
        landing = _set_back(with_head(landing, queued_since=None), "stopped", why, snapshot)
    new = snapshot_rules.after_reading(landing, snapshot)
    if pull_of(new).due != "merge":
        return _not_ready(new, snapshot)
    setback = head_of(new).setback
    if setback is not None and _still_stands(setback, new, snapshot):
        return _kept_out(new, setback, snapshot)
    return _enqueued(with_head(new, setback=None), snapshot)


def _not_ready(landing: Landing, snapshot: PullSnapshot) -> Landing:
    """Leave the queue, because the work needs more than its merge.

    The first keeps its entry while it goes on without a person, as when CI tests its update.
    """
    head = head_of(landing)
    pull = pull_of(landing)
    if pull.due == "fetch":  # the read after the fetch decides about the entry
        return landing
    is_first = (
        bool(head.queue_entry and head.queue_entry.first_since) and not snapshot.waits_in_queue
    )
    has_failed = any(job.state == "red" for job in snapshot.jobs)
    if head.queue_entry and is_first and landing.is_under_way and not has_failed:
        return with_head(landing, queue_entry=_renewed(head.queue_entry, snapshot.at))
    if (is_first or pull.lacks_approval) and snapshot.pull_request.mergeability == "blocked":
        # Once the base moves, GitHub says only that the branch is behind. Without a setback, the
        # node would then check and update a pull request that is still blocked.
        setback = Setback(
            "blocked", snapshot_rules.blocked_by(snapshot), _digest(landing, snapshot)
        )
        landing = with_head(landing, setback=setback)
    return with_head(landing, queue_entry=None)


def _enqueued(landing: Landing, snapshot: PullSnapshot) -> Landing:
    """Join the queue, or renew the entry. One that waits forgets its tries as the first."""
    entry = _renewed(
        head_of(landing).queue_entry or QueueEntry(since=snapshot.at, until=snapshot.at),
        snapshot.at,
    )
    if snapshot.waits_in_queue:
        landing = with_head(landing, queue_entry=QueueEntry(since=entry.since, until=entry.until))
        return waiting_for_forge(
            _without_due_merge(landing), f"its turn in the queue for {landing.base}"
        )
    return _at_front(
        landing, replace(entry, first_since=entry.first_since or snapshot.at), snapshot
    )


def _at_front(landing: Landing, entry: QueueEntry, snapshot: PullSnapshot) -> Landing:
    """Leave the merge due if the check holds for the current base. Otherwise a check is due."""
    if snapshot.pull_request.mergeability == "unknown":
        return _wait_for_mergeability(
            _without_due_merge(with_head(landing, queue_entry=entry)), snapshot.at, snapshot
        )
    if snapshot.base not in entry.tried:
        if len(entry.tried) >= MAX_TRIES:
            why = f"a person: {landing.base} moved during each of {MAX_TRIES} tries"
            return _set_back(_without_due_merge(landing), "stopped", why, snapshot)
        entry = replace(entry, tried=(*entry.tried, snapshot.base), undecided_since=None)
    if snapshot.is_checked:
        return with_head(landing, queue_entry=entry)
    usual = timedelta(seconds=landing.check.seconds if landing.check else 0)
    until = snapshot.at + SLOW_CHECK_FACTOR * usual + SLOW_CHECK_GRACE
    landing = with_pull(
        with_head(_without_due_merge(landing), queue_entry=replace(entry, until=until)), due="check"
    )
    return waiting_for_forge(landing, f"its check on the new {landing.base}")


def _renewed(entry: QueueEntry, now: datetime) -> QueueEntry:
    """Renew an entry after half of its time, so that most reads write no landing."""
    is_fresh = entry.until - now > ENTRY_TTL / 2
    return entry if is_fresh else replace(entry, until=now + ENTRY_TTL)


def _without_due_merge(landing: Landing) -> Landing:
    """Call off the merge that was due."""
    return replace(with_pull(landing, due=""), reason="")


def after_postponing(landing: Landing, input: Postponed) -> Landing:
    """Handle the forge's answer to a merge that it has not made. See `MergeResult`."""
    assert landing.check is not None
    tested = landing.check.tested
    result = input.result
    match result.outcome:
        case "queued":
            landing = with_head(landing, queued_since=input.at, queue_request=result.request)
            landing = with_head(landing, is_stuck=False)
            return waiting_for_forge(
                with_head(landing, queue_entry=None, setback=None), "the merge queue"
            )
        case "unapproved" if input.snapshot and _has_stale_approval(landing, input.snapshot):
            landing = with_pull(
                _without_due_merge(with_head(landing, queue_entry=None)), ignores_stale=True
            )
            return waiting_for_forge(landing, "its pull request")
        case "unapproved" | "refused":
            why = f"the forge to allow its merge: {result.reason}"
            return _set_back(landing, "refused", why, input.snapshot)
        case "behind" if tested != landing.head:
            if head_of(landing).queue_entry is None:  # the cause of its setback is gone
                return with_head(landing, setback=None)
            return with_pull(with_head(landing, update=tested), due="update")
        case _:
            return _wait_for_mergeability(landing, input.at, input.snapshot, result.reason)


def _has_stale_approval(landing: Landing, snapshot: PullSnapshot) -> bool:
    return any(one.is_stale and pull_of(landing).may_count(one) for one in snapshot.reviews)


def _wait_for_mergeability(
    landing: Landing, now: datetime, snapshot: PullSnapshot | None, forge_message: str = ""
) -> Landing:
    """Wait while the forge cannot tell whether it can merge. After UNDECIDED_FOR, set it back."""
    if (entry := head_of(landing).queue_entry) is None:
        return landing
    since = entry.undecided_since or now
    if now - since >= UNDECIDED_FOR:
        why = "the forge, which cannot tell whether it can merge"
        return _set_back(
            landing, "blocked", f"{why}: {forge_message}" if forge_message else why, snapshot
        )
    landing = with_head(landing, queue_entry=replace(entry, undecided_since=since))
    return waiting_for_forge(landing, "the forge to test its merge")


# -- the forge's own merge queue -------------------------------------------------------


def must_leave(landing: Landing, snapshot: PullSnapshot | None = None) -> bool:
    """Whether to take the pull request out of the forge's queue, because it may no longer merge."""
    if head_of(landing).queued_since is None:
        return False
    if landing.state != "submitted" or landing.check is None:
        return True
    if snapshot is None:
        return False
    has_change_request = any(not one.approves and not one.is_by_agent for one in snapshot.reviews)
    return has_change_request or not isinstance(
        ruling(landing, snapshot_rules.facts_of(landing, snapshot)), Merge
    )


def after_dequeuing(landing: Landing, input: Dequeued) -> Landing:
    """Note the try to take it out of the forge's queue. A failure is posted only once."""
    head = head_of(landing)
    if head.queued_since is None or (input.failure and head.is_stuck):
        return landing
    if input.failure:
        text = f"{still_in_queue(landing)} ({input.failure})"
        return with_effects(
            with_head(landing, is_stuck=True), *(Comment(key, text) for key in landing.keys)
        )
    landing = with_head(landing, queued_since=None, queue_request="", is_stuck=False)
    return waiting_for_forge(_without_due_merge(landing), "its pull request")


def still_in_queue(landing: Landing) -> str:
    return (
        "The node could not take the pull request out of the merge queue. It is merged unless you "
        f"take it out at {pull_of(landing).url}"
    )


# -- setbacks --------------------------------------------------------------------------


def _set_back(
    landing: Landing, kind: SetbackKind, why: str, snapshot: PullSnapshot | None
) -> Landing:
    """Leave the queue, and note the facts whose change allows another try."""
    setback = Setback(kind, why, _digest(landing, snapshot) if snapshot else "")
    return _waiting_for_retry(with_head(landing, queue_entry=None, setback=setback), setback)


def _waiting_for_retry(landing: Landing, setback: Setback) -> Landing:
    again = f"`crewlet approve {argument(next(iter(landing.keys), 'KEY'))}` tries again"
    return waiting_for_person(landing, f"{setback.why} ({again})")


def _kept_out(landing: Landing, setback: Setback, snapshot: PullSnapshot) -> Landing:
    """Keep a landing with a setback out of the queue.

    The node may still ask the forge to merge it, if that delays no other pull request. So its check
    must be current, no other may be waiting, and the setback must not be `stopped`.
    """
    may_ask = setback.kind != "stopped" and snapshot.is_checked and not snapshot.waits_in_queue
    return _waiting_for_retry(landing if may_ask else _without_due_merge(landing), setback)


def _still_stands(setback: Setback, landing: Landing, snapshot: PullSnapshot) -> bool:
    """Whether nothing has changed that could make another try succeed."""
    if setback.kind == "blocked" and snapshot.pull_request.mergeability in ("clean", "unstable"):
        return False
    return setback.digest == _digest(landing, snapshot)


def _digest(landing: Landing, snapshot: PullSnapshot) -> str:
    """Return a digest of the reviews, the results of CI and the approval."""
    reviews = sorted((one.by, one.id, one.approves) for one in snapshot.reviews)
    jobs = sorted((one.name, one.state, one.url) for one in snapshot.jobs)
    approved_at = (
        landing.approval.at.timestamp()
        if landing.approval and landing.approval.review is None
        else 0
    )
    return digest_of(
        ascii(
            (reviews, snapshot.approvals, snapshot.required_approvals, jobs, approved_at)
        ).encode()
    )
