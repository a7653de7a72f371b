"""Gathers what a person needs to decide on a merge, for `crewlet review` and the dashboard.

That is the agent's summary, the check's result, why the node asks, and what people have written.
"""

from __future__ import annotations

from actors.admin import Caller
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine.evidence import ReadWords, Review
from crewlet.features.landing.checks.machine.row import Landing
from crewlet.features.landing.checks.marks.messages import person_named
from crewlet.features.landing.checks.people.views import work_of
from crewlet.features.landing.checks.store import LandingStore
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.domains.calls import author_of
from crewlet.framework.feature import Host


async def reviews(host: Host, of: str, caller: Caller) -> list[Review]:
    """Return the work of the request or the item `of`, or else of all requests to merge.

    Raises LogRefusal and StoreUnavailable."""
    author = author_of(host.company(), caller)
    reader = person_named(host.company(), author.seat or author.name)
    return [await _review(host, row, reader) for row in await _rows(host, of)]


async def _rows(host: Host, of: str) -> list[Landing]:
    store = LandingStore(host.store)
    if not of or of.startswith("approval-"):
        asking = (row for row in await store.open() if row.state == "waiting")
        return [row for row in asking if of in ("", row.request)]
    if (item := await read_item(host.state_logs, of, stale=True)) is None:
        return []
    mergeable = {work.branch for work in await work_of(host, item) if work.mergeable}
    rows = await store.of_item(item.id)
    return [row for row in rows if row.state == "waiting" or row.branch in mergeable]


async def _review(host: Host, row: Landing, reader: str) -> Review:
    assert row.check is not None
    check = row.check
    keys = filter(None, row.keys or [row.helps])
    found = [await read_item(host.state_logs, key, stale=True) for key in keys]
    items = [item for item in found if item is not None]
    consent = await read_consent(host, row, exact=False)
    return Review(
        request=row.request if row.state == "waiting" else "",
        key=items[0].key if items and row.keys else "",
        title="; ".join(f"{item.key}: {item.title}" for item in items) or row.branch,
        seat=row.seat,
        branch=row.branch,
        base=row.base,
        commit=row.head,
        summary=row.account,
        check=" ".join(check.held_by("").text.replace(check.doubt, "").split()),
        why=_why(row),
        findings=check.doubt,
        quotes=check.quotes,
        words=tuple(
            ReadWords(
                by=one.by, at=one.at, where=one.where, text=one.text, is_yours=one.by == reader
            )
            for one in consent.words
        ),
        automerge=consent.automerge,
        files=row.work.files,
        file_count=row.work.file_count,
        pull_request=row.pull.url if row.pull else "",
    )


def _why(row: Landing) -> str:
    """Say why the node asks. It is empty if a finding in the change is the only reason."""
    assert row.check is not None
    if row.state == "withdrawn":
        return f"Its item was closed or reassigned. A yes gives the item back to {row.seat}."
    if row.stopped_by and row.state != "waiting":
        return f"{row.stopped_by} has said no or sent it back."
    if row.state == "declined":
        return "No person answered in time."
    if row.waits_for:
        return f"It waits for {row.waits_for}."
    if row.check.obstacle or row.check.doubt:
        return row.check.obstacle
    return f"A person decides on each merge of {row.seat}."
