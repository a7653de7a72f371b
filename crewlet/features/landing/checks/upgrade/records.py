"""Builds a landing from the records of 0.3.1: an item's `=work` row, and a request to merge."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.agents.conversation.origins import saved_origin
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import Item, Landing, LastTurn, State
from crewlet.features.landing.checks.machine.transitions import on_item
from crewlet.features.landing.checks.machine.verdict import CheckResult
from crewlet.features.landing.checks.people.tracker_reader import TrackerReader
from crewlet.features.landing.checks.upgrade.fields import with_made_for
from crewlet.features.landing.checks.upgrade.step import WORK
from crewlet.features.work.tracker.lookup import read_item
from crewlet.features.work.tracker.results import Detail
from crewlet.framework.feature import Host
from crewlet.turns.context import log_of_event
from crewlet.turns.runs.publication import Publication
from crewlet.turns.runs.state_machine import Origin, Run

MAX_NUMBER: Final = 100_000
"""The highest number of an item whose `=work` row is found."""

_STATES: Final[dict[str, State]] = {"passed": "passed", "failed": "failed", "merged": "merged"}


async def by_item(host: Host) -> dict[str, list[Work]]:
    """Return the recorded branches by the key of their item.

    A row is stored under a digest of that key, so the keys are tried in turn. An entry with a
    `state` is a later release's copy of a landing.
    """
    rows = {row.key: row.value for row in await WORK.readable(host.store)}
    unmatched = {digest for digest, found in rows.items() if any(not one.state for one in found)}
    recorded = {}
    for number in range(1, MAX_NUMBER + 1):
        if not unmatched:
            break
        for key in (f"{project}-{number}" for project in host.company().projects):
            if (digest := digest_of(key.encode())) in unmatched:
                unmatched.remove(digest)
                recorded[key] = [one for one in rows[digest] if not one.state]
    return recorded


async def from_work(host: Host, item: Detail, work: Work, repo: str) -> Landing:
    landing = Landing(
        repo=repo,
        work=work,
        state=_STATES.get(work.verdict, "pushed"),
        is_by_non_assignee=work.seat not in assignees_of(item),
        starts=(work.start,) if work.start else (),
        items=await _items(host, (item.key,), "", host.clock.now()),
        fixer="person",
    )
    origin = on_item(Origin(turn_id=landing.id), item.key)
    source = LastTurn(origin=origin, conversation=origin.conversation_identity, turn_key=landing.id)
    return with_made_for(replace(landing, last_turn=source))


async def from_request(
    host: Host, run: Run, asked: Publication, recorded: Mapping[str, Sequence[Work]]
) -> Landing:
    """Build the waiting landing for `asked`, the request to merge that `run` has stored.

    If the item's row in `recorded` has the same commit as passed, the work is taken from there.
    Otherwise it is built from the request, which is the only record of work without an item.
    """
    work = Work(
        seat=run.handle,
        branch=asked.branch,
        start=asked.start,
        head=asked.commit,
        file_count=len(asked.files) + asked.more_files,
        check=CheckResult(verdict="passed", head=asked.commit, text=asked.check),
    )
    for one in (one for key in asked.items[:1] for one in recorded.get(key, ())):
        if (one.branch, one.head, one.verdict) == (asked.branch, asked.commit, "passed"):
            work = one
    # 0.3.1 did not store how far the agent had read the item. Its agent went on reading while the
    # request was open, so the item counts as read up to the request's end, or else up to now.
    read_at = host.clock.now() if run.end is None else run.end.at
    landing = Landing(
        repo=host.company().workspaces[run.handle].repo,
        work=work,
        state="waiting",
        claimed_commit=asked.commit,
        base=asked.base,
        starts=(asked.start,),
        items=await _items(host, asked.items, "review", read_at),
        last_turn=await _last_turn_of(host, run),
        why_needs_person=sentences.ASKED_BEFORE,
        request=run.run_id,
        requests=asked.earlier + 1,
    )
    return with_made_for(landing)


def replaces(built: Landing, stored: Landing) -> bool:
    """Whether the old records know more than the stored landing of the same branch."""
    if not built.request:
        return bool(built.head) and not stored.head
    is_merged = stored.state == "merged" and stored.head == built.head
    return not is_merged and built.request not in (stored.request, stored.answered_request)


def on_top_of(built: Landing, stored: Landing) -> Landing:
    """Keep what only the stored landing knows: whose branch it is, and why it needs a person."""
    return replace(
        built,
        base=built.base or stored.base,
        made_for_item=stored.made_for_item or built.made_for_item,
        is_by_non_assignee=stored.is_by_non_assignee,
        starts=(*stored.starts, *built.starts),
        why_needs_person=stored.why_needs_person or built.why_needs_person,
        why_auto_asks=stored.why_auto_asks,
    )


def assignees_of(item: Detail) -> set[str | None]:
    """Return the item's assignee and its former ones."""
    return {item.assignee, *(one.old for one in item.history if one.field == "assignee")}


async def _items(host: Host, keys: Sequence[str], claim: str, at: datetime) -> tuple[Item, ...]:
    """Return the items, each with `claim`, and as read up to the time `at`.

    A purged item gets no id, which makes its landing be withdrawn.
    """
    tracker = TrackerReader(host, exact=True)
    items = []
    for key in keys:
        item = await read_item(host.state_logs, key)
        read = await tracker.position_at(key, at) if item else 0
        items.append(Item(key, item.id if item else "", claim, read))
    return tuple(items)


async def _last_turn_of(host: Host, run: Run) -> LastTurn:
    origin = run.origin
    saved = await saved_origin(host.store, run.handle, origin.turn_id)
    return LastTurn(
        origin=origin,
        conversation=origin.conversation_identity or log_of_event(origin.triggers[0]),
        turn_key=run.run_id,
        began=run.opened_at,
        is_trusted=saved is not None and saved.insiders,
        posts_answer=host.company().posts_answers(run.handle),
    )
