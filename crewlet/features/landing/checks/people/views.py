"""Describes an item's branches and their verdicts for `crewlet work show` and the dashboard."""

from collections.abc import Iterable
from datetime import timedelta
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from crewlet.features.landing.checks.git.repositories import is_same_repo
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.evidence import ReadWords, Work
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.sentences import not_quoted, quote_of
from crewlet.features.landing.checks.people.items import CLOSED
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.framework.feature import Host

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import Detail

_REFUSE: Final = "workspace.refuse"
_MAX_REASON_DELAY: Final = timedelta(seconds=5)


async def work_of(host: Host, item: Detail) -> list[Work]:
    """Return the item's branches, the latest change first. Raises StoreUnavailable."""
    landings = await LandingStore(host.store).of_item(item.id)
    found = {landing.branch: view_of(host, landing) for landing in landings}
    for landing in landings:
        if await _can_be_restored(host, landing, item):
            found[landing.branch] = _with_choices(host, found[landing.branch], is_mergeable=True)
    return [work for work in found.values() if work.files or work.unpushed or work.check]


async def _can_be_restored(host: Host, landing: Landing, item: Detail) -> bool:
    """Whether an approval could bring back passed work that was withdrawn or sent back.

    `landing` may be only the item's old copy of a branch that has gone on without it. No approval
    merges that.
    """
    spec = host.company().workspaces.get(landing.seat)
    if not landing.is_restorable or item.state in CLOSED or spec is None:
        return False
    return is_same_repo(host, spec.repo, landing.repo) and landing == await LandingStore(
        host.store
    ).get(landing.id)


async def delegated_work_on(host: Host, item: Detail) -> list[Work]:
    """Like `work_of`, but for work that colleagues were asked to do for the item.

    An approval on the item merges none of it.
    """
    store = LandingStore(host.store)
    landings = {
        landing.id: landing
        for key in item.all_keys
        for landing in await store.requested_work_on(key)
    }
    return [
        replace(view_of(host, landing), mergeable=False)
        for landing in sorted(
            landings.values(), key=lambda landing: landing.changed_at, reverse=True
        )
        if landing.has_edits or landing.check
        if all(one.id != item.id for one in landing.items)
    ]


def view_of(host: Host, landing: Landing) -> Work:
    """Return the landing's work, with its state and what it waits for, as people are shown it."""
    work = replace(
        landing.work,
        state=landing.state,
        base=landing.base,
        answer=landing.summary,
        reason=landing.reason,
        words=objection_views(
            replace(one, text=quote_of(one)) if one.is_cut else one
            for one in landing.quoted_objections or ()
        ),
        not_quoted=not_quoted(landing),
        automerge=landing.automerge,
        waits_for=landing.waits_for,
        pull_request=landing.pull.url if landing.pull else "",
        approved=landing.state in ("approved", "submitted") and bool(landing.approved_by),
    )
    # The work waits for a review on the forge, so an approval in crewlet would not merge it.
    needs_forge = landing.hold is not None and landing.hold.code == "review"
    return _with_choices(host, work, is_mergeable=landing.is_mergeable and not needs_forge)


def objection_views(acts: Iterable[Act], reader: str = "") -> tuple[ReadWords, ...]:
    """Return objections as the person `reader` is shown them.

    A send-back is stored as two acts: a no without a text, and then the reason.
    They are shown as one.
    """
    shown: list[ReadWords] = []
    before = None
    for act in acts:
        is_reason = before is not None and _is_reason_of_refusal(before, act)
        if is_reason:
            shown.pop()
        shown.append(
            ReadWords(
                by=act.by,
                at=act.at,
                where=act.where,
                text="" if act.operation == _REFUSE else act.text,
                is_no=is_reason or act.effect == "no",
                is_yours=act.by == reader,
            )
        )
        before = act
    return tuple(shown)


def _is_reason_of_refusal(no: Act, act: Act) -> bool:
    """Whether `no` is a refusal, and `act` is the reason that the same person gave with it.

    A reason is a comment, or a text that has changed no `field` of an item. Its effect is "words",
    which is that of any free text.
    """
    return (
        no.operation == _REFUSE
        and (act.by, act.where, act.effect) == (no.by, no.where, "words")
        and act.field in ("", "comment")
        and abs(act.at - no.at) < _MAX_REASON_DELAY
    )


def as_reported(work: Work) -> Work:
    """Return the work for display, where a check that ran nothing must not read as passed."""
    if work.check is None or not work.check.skipped:
        return work
    state = "pushed" if work.state == "passed" else work.state
    return replace(work, state=state, check=replace(work.check, verdict=work.check.reported))


def _with_choices(host: Host, work: Work, *, is_mergeable: bool) -> Work:
    """Set whether the seat's work is merged at all, and whether an approval merges this now."""
    spec = host.company().workspaces.get(work.seat)
    merges = spec is not None and spec.merges
    return replace(work, merges=merges, mergeable=merges and is_mergeable)
