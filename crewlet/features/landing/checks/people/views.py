"""Describes an item's branches and their verdicts for `crewlet work show` and the dashboard.

It reads their stored rows, and the records of older releases that have no row yet.
"""

from typing import TYPE_CHECKING

from msgspec.structs import replace

from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.evidence import ReadWords, Work
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.machine.sentences import not_quoted, quote_of
from crewlet.features.landing.checks.people.items import CLOSED
from crewlet.features.landing.checks.repositories import is_same_repo
from crewlet.features.landing.checks.store import LandingStore
from crewlet.features.landing.checks.upgrade_work import is_newer, read_work
from crewlet.framework.feature import Host

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import Detail


async def work_of(host: Host, item: Detail) -> list[Work]:
    """Return the item's branches, the latest change first. Raises StoreUnavailable."""
    rows = await LandingStore(host.store).of_item(item.id)
    found = {row.branch: view_of(host, row) for row in rows}
    for row in rows:
        if await _can_be_restored(host, row, item):
            found[row.branch] = _with_choices(host, found[row.branch], is_mergeable=True)
    for key in item.all_keys:
        for work in await read_work(host.store, key):
            if is_newer(work, found.get(work.branch)):
                is_mergeable = work.verdict == "passed" and item.state == "review"
                found[work.branch] = _with_choices(host, work, is_mergeable=is_mergeable)
    return [work for work in found.values() if work.files or work.unpushed or work.check]


async def _can_be_restored(host: Host, row: Landing, item: Detail) -> bool:
    """Whether a yes could bring back passed work that was withdrawn or sent back.

    `row` may be only the item's old copy of a branch that has gone on without it. No yes merges
    that.
    """
    spec = host.company().workspaces.get(row.seat)
    if not row.is_set_aside or item.state in CLOSED or spec is None:
        return False
    return is_same_repo(host, spec.repo, row.repo) and row == await LandingStore(host.store).get(
        row.id
    )


async def help_on(host: Host, item: Detail) -> list[Work]:
    """Like `work_of`, but for work that colleagues were asked to do for the item.

    A yes on the item merges none of it.
    """
    store = LandingStore(host.store)
    rows = {row.id: row for key in item.all_keys for row in await store.asked_on(key)}
    return [
        replace(view_of(host, row), mergeable=False)
        for row in sorted(rows.values(), key=lambda row: row.changed_at, reverse=True)
        if row.has_edits or row.check
        if all(one.id != item.id for one in row.items)
    ]


def view_of(host: Host, row: Landing) -> Work:
    """Return the row's work, with its state and what it waits for, as people are shown it."""
    work = replace(
        row.work,
        state=row.state,
        base=row.base,
        answer=row.account,
        reason=row.reason,
        words=tuple(
            as_read(one, text=quote_of(one) if one.is_cut else "") for one in row.words or ()
        ),
        not_quoted=not_quoted(row),
        automerge=row.automerge,
        waits_for=row.waits_for,
        pull_request=row.pull.url if row.pull else "",
        approved=row.state in ("approved", "submitted") and bool(row.approved_by),
    )
    needs_forge = row.hold is not None and row.hold.code == "review"  # a yes here would not help
    return _with_choices(host, work, is_mergeable=row.is_mergeable and not needs_forge)


def as_read(act: Act, reader: str = "", *, text: str = "") -> ReadWords:
    """Return an objection as the person `reader` is shown it, with another `text` if given."""
    return ReadWords(
        by=act.by,
        at=act.at,
        where=act.where,
        text=text or act.withheld or act.text,
        is_no=act.effect == "no",
        is_yours=act.by == reader,
    )


def as_reported(work: Work) -> Work:
    """Return the work for display, where a check that ran nothing must not read as passed."""
    if work.check is None or not work.check.skipped:
        return work
    state = "pushed" if work.state == "passed" else work.state
    return replace(work, state=state, check=replace(work.check, verdict=work.check.reported))


def _with_choices(host: Host, work: Work, *, is_mergeable: bool) -> Work:
    """Set whether the seat's work is merged at all, and whether a yes could merge this now."""
    spec = host.company().workspaces.get(work.seat)
    merges = spec is not None and spec.merges
    return replace(work, merges=merges, mergeable=merges and is_mergeable)
