"""Gathers what a person needs to decide on a merge, for `crewlet review` and the dashboard.

Each branch gets one `Review`: the agent's summary, the check's result, why the node asks, and what
people have written. It is built from the branch's `Landing`.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from actors.admin import Caller
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.lineage.reader import read_for_review
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.acts import digest_of_acts
from crewlet.features.landing.checks.machine.evidence import Review
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.people.requests import items_in_title, title_of
from crewlet.features.landing.checks.people.views import objection_views, work_of
from crewlet.features.landing.checks.recording.messages import person_named
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.domains.calls import author_of
from crewlet.framework.feature import Host

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import Detail


async def reviews(host: Host, target: str, caller: Caller) -> list[Review]:
    """Return a `Review` for each branch that `target` selects.

    - An empty `target` selects all branches whose request to merge waits for a person.
    - A request's id (`approval-...`) selects that request's branch, if the request still waits.
    - An item's key (`ENG-7`) selects the item's branches that wait, or that an approval would
      merge.

    Raises LogRefusal and StoreUnavailable.
    """
    author = author_of(host.company(), caller)
    reader = person_named(host.company(), author.seat or author.name)
    return [await _review(host, landing, reader) for landing in await _selected(host, target)]


async def _selected(host: Host, target: str) -> list[Landing]:
    store = LandingStore(host.store)
    if not target or target.startswith("approval-"):
        waiting = (one for one in await store.open() if one.state == "waiting")
        return [one for one in waiting if not target or one.request == target]
    if (item := await read_item(host.state_logs, target, stale=True)) is None:
        return []
    mergeable = {work.branch for work in await work_of(host, item) if work.mergeable}
    landings = await store.of_item(item.id)
    return [one for one in landings if one.state == "waiting" or one.branch in mergeable]


async def _review(host: Host, landing: Landing, reader: str) -> Review:
    """Describe one checked branch. `reader` names the person who will see the review."""
    assert landing.check is not None
    check = landing.check
    items = await items_in_title(host, landing)
    consent, objections = await read_for_review(ReadCache(host, exact=False), landing)
    approvers = host.company().approvers_of(landing.seat)
    unapprovable = sentences.why_unapprovable(objections, reader, approvers)
    return Review(
        request=landing.request if landing.state == "waiting" else "",
        key=items[0].key if items and landing.keys else "",
        title=title_of(items) or landing.branch,
        seat=landing.seat,
        branch=landing.branch,
        base=landing.base,
        commit=landing.head,
        summary=landing.summary,
        check=check.outcome,
        why=f"{_why_it_asks(landing, items)} {unapprovable}".strip(),
        findings=check.doubt,
        quotes=check.quotes,
        words=objection_views(objections, reader),
        listing=digest_of_acts(objections),
        automerge=consent.automerge,
        files=landing.work.files,
        file_count=landing.work.file_count,
        is_reworked=any(map(landing.has_reworked, consent.objections)),
        pull_request=landing.pull.url if landing.pull else "",
    )


def _why_it_asks(landing: Landing, items: Sequence[Detail]) -> str:
    """Return a sentence that says why the node has not merged the branch by itself.

    It is empty if the only reason is in the change, such as an edit of a protected file.
    `Review.findings` has that reason.
    """
    assert landing.check is not None
    if landing.state == "withdrawn":
        return f"{_why_set_aside(landing, items)} You can still merge it."
    if landing.stopped_by and landing.state != "waiting":
        return f"{landing.stopped_by} has said no or sent it back."
    if landing.state == "declined":
        return "No person answered in time."
    if landing.waits_for:
        return f"It waits for {landing.waits_for}."
    if landing.check.obstacle or landing.check.doubt:
        return landing.check.obstacle
    return f"A person decides on each merge of {landing.seat}."


def _why_set_aside(landing: Landing, items: Sequence[Detail]) -> str:
    finished = f"{landing.seat} had finished this work"
    for item in items:
        if item.key in landing.keys and item.assignee != landing.seat:
            return f"{finished}, and then {item.key} went to {item.assignee or 'no assignee'}."
    return f"{finished}, and then it was set aside without a merge."
