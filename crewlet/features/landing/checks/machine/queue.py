"""The queue of the pull requests for one base. No I/O.

Each merge moves the base, and so outdates the checks of all other pull requests. If all were
checked again after each merge, ten would need 45 further checks. So they go one at a time:

1. A pull request gets a `Place` when snapshot.py finds that only its merge is missing.
2. It waits until no other row has an earlier place.
3. As the first, it is checked on the current base, unless its last check was on that commit.
4. The follower asks the forge to merge it. If the forge demands an up-to-date branch, the follower
   pushes the checked merge, and the pull request stays the first while CI tests that.

The *follower* is the background task that reads pull requests and acts on them (forge/pulls/).

No list is stored. Each row has its own place, so all seats and nodes find the same order.

One pull request must not hold up the rest. It loses its place if it fails or needs a person. If
the forge does not merge it, it also gets a `Setback`: it stays out until a review, a result of CI
or the yes changes, because another try would end the same way.

Start at `after_reading`, which has steps 1 to 3; `after_postponing` has step 4. Both tell the
follower its next step in `Pull.due`. GitHub's own merge queue is another queue, after this one.
"""

from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from typing import Final

from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.common.wording import argument
from crewlet.features.landing.checks.machine import snapshot
from crewlet.features.landing.checks.machine.pull import Place, Setback, SetbackKind
from crewlet.features.landing.checks.machine.pull_inputs import Dequeued, Postponed, Seen
from crewlet.features.landing.checks.machine.reason import Merge, ruling
from crewlet.features.landing.checks.machine.row import Comment, Landing
from crewlet.features.landing.checks.machine.snapshot import (
    for_forge,
    for_person,
    head_of,
    pull_of,
    with_head,
    with_pull,
)
from crewlet.features.landing.checks.machine.transitions import owing

MAX_TRIES: Final = 3
"""On how many commits of the base the first in the queue is tried, before a person is asked."""

PLACE_HOLDS: Final = timedelta(minutes=12)
"""How long a place lasts unless a read renews it. So a seat that has stopped blocks no other."""

UNDECIDED_FOR: Final = timedelta(minutes=10)
"""How long the first waits for the forge to work out whether it can merge."""

SLOWER: Final = 3
GRACE: Final = timedelta(minutes=1)
"""A check keeps its place for SLOWER times as long as its last run took, plus GRACE."""

_LAST: Final = datetime.max.replace(tzinfo=UTC)


def waits_in_queue(row: Landing, rows: Iterable[Landing], now: datetime) -> bool:
    """Whether another of `rows`, which are for the same base, goes first."""
    others = (one for one in rows if one.id != row.id and _has_place(one, now))
    return any(_rank(one, now) < _rank(row, now) for one in others)


def _has_place(row: Landing, now: datetime) -> bool:
    place = head_of(row).place
    return row.state == "submitted" and place is not None and now < place.until


def _rank(row: Landing, now: datetime) -> tuple[datetime, datetime, str]:
    """Return the sort key in the queue: the oldest place goes first.

    A row that has reached the front stays there, even if an older place is renewed.
    """
    if (place := head_of(row).place) is None:
        return _LAST, _LAST, row.id
    first_since = place.first_since if now < place.until else None
    return first_since or _LAST, place.since, row.id


def after_reading(row: Landing, seen: Seen) -> Landing:
    """Apply one read of the forge. A merge stays due only if the row is first, and checked."""
    if seen.left_queue:
        why = f"a person: {seen.left_queue}"
        row = _set_back(with_head(row, queued_since=None), "stopped", why, seen)
    new = snapshot.after_reading(row, seen)
    if pull_of(new).due != "merge":
        return _not_ready(new, seen)
    setback = head_of(new).setback
    if setback is not None and _still_stands(setback, new, seen):
        return _resting(new, setback, seen)
    return _in_line(with_head(new, setback=None), seen)


def _not_ready(row: Landing, seen: Seen) -> Landing:
    """Give up the place, because the work needs more than its merge.

    The first keeps its place while it goes on without a person, as when CI tests its update.
    """
    head = head_of(row)
    pull = pull_of(row)
    if pull.due == "fetch":  # the read after the fetch decides about the place
        return row
    is_first = bool(head.place and head.place.first_since) and not seen.waits_in_queue
    has_failed = any(job.state == "red" for job in seen.jobs)
    if head.place and is_first and row.is_under_way and not has_failed:
        return with_head(row, place=_renewed(head.place, seen.at))
    if (is_first or pull.lacks_approval) and seen.found.mergeability == "blocked":
        # Once the base moves, GitHub says only that the branch is behind. Without a setback, the
        # node would then check and update a pull request that is still blocked.
        setback = Setback("blocked", snapshot.blocked_by(seen), _signs(row, seen))
        row = with_head(row, setback=setback)
    return with_head(row, place=None)


def _in_line(row: Landing, seen: Seen) -> Landing:
    """Take or renew a place. A row that waits forgets its earlier tries as the first."""
    place = _renewed(head_of(row).place or Place(since=seen.at, until=seen.at), seen.at)
    if seen.waits_in_queue:
        row = with_head(row, place=Place(since=place.since, until=place.until))
        return for_forge(_idle(row), f"its turn in the queue for {row.base}")
    return _as_first(row, replace(place, first_since=place.first_since or seen.at), seen)


def _as_first(row: Landing, place: Place, seen: Seen) -> Landing:
    """Leave the merge due if the check holds for the current base. Otherwise a check is due."""
    if seen.found.mergeability == "unknown":
        return _undecided(_idle(with_head(row, place=place)), seen.at, seen)
    if seen.base not in place.tried:
        if len(place.tried) >= MAX_TRIES:
            why = f"a person: {row.base} moved during each of {MAX_TRIES} tries"
            return _set_back(_idle(row), "stopped", why, seen)
        place = replace(place, tried=(*place.tried, seen.base), undecided_since=None)
    if seen.is_checked:
        return with_head(row, place=place)
    usual = timedelta(seconds=row.check.seconds if row.check else 0)
    until = seen.at + SLOWER * usual + GRACE
    row = with_pull(with_head(_idle(row), place=replace(place, until=until)), due="check")
    return for_forge(row, f"its check on the new {row.base}")


def _renewed(place: Place, now: datetime) -> Place:
    """Renew a place after half of its time, so that most reads write no row."""
    is_fresh = place.until - now > PLACE_HOLDS / 2
    return place if is_fresh else replace(place, until=now + PLACE_HOLDS)


def _idle(row: Landing) -> Landing:
    """Call off the merge that was due."""
    return replace(with_pull(row, due=""), reason="")


def after_postponing(row: Landing, given: Postponed) -> Landing:
    """Handle the forge's answer to a merge that it has not made. See `MergeResult`."""
    assert row.check is not None
    tested = row.check.tested
    result = given.result
    match result.outcome:
        case "queued":
            row = with_head(row, queued_since=given.at, queue_request=result.request)
            row = with_head(row, is_stuck=False)
            return for_forge(with_head(row, place=None, setback=None), "the merge queue")
        case "unapproved" if given.seen and _has_stale_approval(row, given.seen):
            row = with_pull(_idle(with_head(row, place=None)), ignores_stale=True)
            return for_forge(row, "its pull request")
        case "unapproved" | "refused":
            why = f"the forge to allow its merge: {result.reason}"
            return _set_back(row, "refused", why, given.seen)
        case "behind" if tested != row.head:
            if head_of(row).place is None:  # the cause of its setback is gone
                return with_head(row, setback=None)
            return with_pull(with_head(row, update=tested), due="update")
        case _:
            return _undecided(row, given.at, given.seen, result.reason)


def _has_stale_approval(row: Landing, seen: Seen) -> bool:
    return any(one.is_stale and pull_of(row).may_count(one) for one in seen.reviews)


def _undecided(row: Landing, now: datetime, seen: Seen | None, said: str = "") -> Landing:
    """Wait while the forge cannot tell whether it can merge. After UNDECIDED_FOR, set it back."""
    if (place := head_of(row).place) is None:
        return row
    since = place.undecided_since or now
    if now - since >= UNDECIDED_FOR:
        why = "the forge, which cannot tell whether it can merge"
        return _set_back(row, "blocked", f"{why}: {said}" if said else why, seen)
    row = with_head(row, place=replace(place, undecided_since=since))
    return for_forge(row, "the forge to test its merge")


# -- the forge's own merge queue -------------------------------------------------------


def must_leave(row: Landing, seen: Seen | None = None) -> bool:
    """Whether to take the pull request out of the forge's queue, because it may no longer merge."""
    if head_of(row).queued_since is None:
        return False
    if row.state != "submitted" or row.check is None:
        return True
    if seen is None:
        return False
    has_veto = any(not one.approves and not one.is_agents for one in seen.reviews)
    return has_veto or not isinstance(ruling(row, snapshot.facts_of(row, seen)), Merge)


def after_dequeuing(row: Landing, given: Dequeued) -> Landing:
    """Note the try to take it out of the forge's queue. People hear of a failure only once."""
    head = head_of(row)
    if head.queued_since is None or (given.failure and head.is_stuck):
        return row
    if given.failure:
        text = f"{still_in_queue(row)} ({given.failure})"
        return owing(with_head(row, is_stuck=True), *(Comment(key, text) for key in row.keys))
    row = with_head(row, queued_since=None, queue_request="", is_stuck=False)
    return for_forge(_idle(row), "its pull request")


def still_in_queue(row: Landing) -> str:
    return (
        "The node could not take the pull request out of the merge queue. It is merged unless you "
        f"take it out at {pull_of(row).url}"
    )


# -- setbacks --------------------------------------------------------------------------


def _set_back(row: Landing, kind: SetbackKind, why: str, seen: Seen | None) -> Landing:
    """Give up the place, and note the facts whose change allows another try."""
    setback = Setback(kind, why, _signs(row, seen) if seen else "")
    return _waiting_for_person(with_head(row, place=None, setback=setback), setback)


def _waiting_for_person(row: Landing, setback: Setback) -> Landing:
    again = f"`crewlet approve {argument(next(iter(row.keys), 'KEY'))}` tries again"
    return for_person(row, f"{setback.why} ({again})")


def _resting(row: Landing, setback: Setback, seen: Seen) -> Landing:
    """Keep a row with a setback out of the queue.

    Its merge stays due if it is checked, no other waits, and it is not `stopped`: to ask the forge
    again then costs nothing.
    """
    may_ask = setback.kind != "stopped" and seen.is_checked and not seen.waits_in_queue
    return _waiting_for_person(row if may_ask else _idle(row), setback)


def _still_stands(setback: Setback, row: Landing, seen: Seen) -> bool:
    """Whether nothing has changed that could make another try succeed."""
    if setback.kind == "blocked" and seen.found.mergeability in ("clean", "unstable"):
        return False
    return setback.signs == _signs(row, seen)


def _signs(row: Landing, seen: Seen) -> str:
    """Return a digest of the reviews, the results of CI and the yes."""
    reviews = sorted((one.by, one.id, one.approves) for one in seen.reviews)
    jobs = sorted((one.name, one.state, one.url) for one in seen.jobs)
    yes = row.yes.at.timestamp() if row.yes and row.yes.review is None else 0
    return digest_of(ascii((reviews, seen.approvals, seen.required_approvals, jobs, yes)).encode())
