"""Migration: builds a branch's row (`Landing`) from the records that release 0.3.1 kept.

Those are an item's `=work` row and the request to merge. In a fleet of several releases, a node of
0.3.1 may have had the seat since the row was written, so a record can be newer than the row. A
record is deleted once its branch has a row. Otherwise it would undo each later change of that row.
"""

from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from crewlet.agents.conversation.origins import saved_origin
from crewlet.events.bodies import WorkItem
from crewlet.features.landing.checks.keeper import Keeper
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.inputs import Adopted, Overlooked, Stale
from crewlet.features.landing.checks.machine.leftover_rules import was_overlooked
from crewlet.features.landing.checks.machine.row import NEVER, Item, Landing, Source, State
from crewlet.features.landing.checks.machine.transitions import CUT_CHARS, quoted, with_words
from crewlet.features.landing.checks.machine.verdict import Finding
from crewlet.features.landing.checks.people.holds import Holds
from crewlet.features.landing.checks.store import KEPT, SEARCHED
from crewlet.features.landing.checks.upgrade_work import forget_work, is_newer, read_work
from crewlet.features.work.tracker.lookup import read_item
from crewlet.sources.native import TRACKER
from crewlet.turns.context import log_of_event
from crewlet.turns.runs.publication import Publication
from crewlet.turns.runs.state_machine import Origin, Run

_STATES: Final[dict[str, State]] = {"passed": "passed", "failed": "failed", "merged": "merged"}


async def catch_up(keeper: Keeper) -> None:
    """Bring each of the seat's rows up to date with any newer record of the old release."""
    for row in list(keeper.rows.values()):
        for key in row.keys[:1]:
            await row_of_branch(keeper, row.branch, key, row.repo)
        if row.request and row.words is None:
            await _note_quotes(keeper, row)


async def _note_quotes(keeper: Keeper, row: Landing) -> None:
    """Note which acts a request of a release up to 0.11.0 has shown, so that it stays valid.

    Only the tracker has their ids. Such a request has cut each text after CUT_CHARS.
    """
    async with keeper.alone(row) as apply:
        row = await apply(None)
        if run := await keeper.host.runs.find(row.seat, row.request):
            words = (await read_consent(keeper.host, row, exact=False)).words
            shown = [one for one in words if one.at < run.opened_at and len(one.text) <= CUT_CHARS]
            row = with_words(replace(row, words=()), shown)
            await apply(Adopted(quoted(row, run.opened_at)))


async def note_overlooked(keeper: Keeper) -> None:
    """Find, once, the passed work that releases up to 0.7.0 have put aside without a note."""
    if await SEARCHED.get(keeper.host.store, keeper.seat) is not None:
        return
    now = keeper.host.clock.now()
    for row in await keeper.store.search(keeper.seat):
        if was_overlooked(row) and now - row.changed_at < KEPT:
            with suppress(Stale):
                await keeper.apply(row, Overlooked())
            await keeper.load_unmerged(row.id)
    await SEARCHED.put(keeper.host.store, keeper.seat, now)


async def row_of_branch(keeper: Keeper, branch: str, key: str, repo: str) -> Landing:
    """Return the branch's row, with what an earlier version has recorded on the item `key`."""
    blank = await keeper.blank_row(repo, branch, key)
    async with keeper.alone(blank) as apply:
        row = await apply(None)
        work = await _recorded(keeper, branch, key)
        if work is None or not is_newer(work, row.work):
            return await _without_records(keeper, row, (key,))
        state = _STATES.get(work.verdict, "pushed")
        adopted = replace(
            blank,
            work=work,
            state=state,
            base=row.base,
            made_for=row.made_for,
            is_aside=row.is_aside,
            starts=(*row.starts, work.start) if work.start else row.starts,
            items=await _items(keeper, (key,), "", keeper.host.clock.now()),
            source=row.source if row.source.conversation else _source_of_item(key, row.id),
            needs_person="" if state == "merged" else row.needs_person,
            asked="" if state == "merged" else row.asked,
            requests=row.requests,
            mender="person",
        )
        return await _without_records(keeper, await apply(Adopted(adopted)), (key,))


async def row_of_request(keeper: Keeper, run: Run, asked: Publication) -> Landing:
    """Return the row that a request is about. Raises Stale if the seat has no such row."""
    spec = keeper.host.company().workspaces.get(keeper.seat)
    item = run.origin.work_item
    key = item.id if item is not None and item.backend == TRACKER else ""
    blank = await keeper.blank_row(spec.repo if spec else "", asked.branch, key)
    if not blank.repo or asked.landing not in ("", blank.id):
        raise Stale("the seat has another repository now")
    async with keeper.alone(blank) as apply:
        row = await apply(None)
        if asked.landing:  # only a release with rows names the row in its request
            return row
        # The row was already built, but a crash may have left the old records.
        if run.run_id in (row.request, row.answered):
            return await _without_records(keeper, row, asked.items)
        if row.state == "merged" and row.head == asked.commit:
            return row
        adopted = replace(
            blank,
            work=await _work_of(keeper, asked),
            state="waiting",
            claim=asked.commit,
            base=asked.base,
            made_for=row.made_for,
            is_aside=row.is_aside,
            starts=(*row.starts, asked.start),
            items=await _items(keeper, asked.items, "review", _last_read(keeper, run)),
            source=await _source_of_run(keeper, run),
            needs_person=sentences.ASKED_BEFORE,
            request=run.run_id,
            requests=asked.earlier + 1,
        )
        return await _without_records(keeper, await apply(Adopted(adopted)), asked.items)


async def _without_records(keeper: Keeper, row: Landing, keys: Iterable[str]) -> Landing:
    """Delete the old records of the row's branch on these items, if the row is stored."""
    if row.changed_at != NEVER:
        for key in filter(None, keys):
            await forget_work(keeper.host.store, key, row.branch)
    return row


def _last_read(keeper: Keeper, run: Run) -> datetime:
    """Return the time up to which the agent is taken to have read the item.

    The old release noted no position, but kept a request open while its agent read the item. So it
    is the end of the request, or now.
    """
    return keeper.host.clock.now() if run.end is None else run.end.at


async def _recorded(keeper: Keeper, branch: str, key: str) -> Work | None:
    """Return the old record of the seat's branch on the item `key`, if there is one."""
    known = await read_work(keeper.host.store, key) if key else []
    return next((one for one in known if (one.seat, one.branch) == (keeper.seat, branch)), None)


async def _work_of(keeper: Keeper, asked: Publication) -> Work:
    """Return the work that a request is about: its old record, or else what the request says.

    Work without an item has no other record than its request.
    """
    work = await _recorded(keeper, asked.branch, next(iter(asked.items), ""))
    if work is not None and (work.head, work.verdict) == (asked.commit, "passed"):
        return work
    return Work(
        seat=keeper.seat,
        branch=asked.branch,
        start=asked.start,
        head=asked.commit,
        file_count=len(asked.files) + asked.more_files,
        check=Finding(verdict="passed", head=asked.commit, text=asked.check),
    )


async def _items(
    keeper: Keeper, keys: tuple[str, ...], claim: str, at: datetime
) -> tuple[Item, ...]:
    """Return the row's items, each with `claim`, and as read up to the time `at`.

    A purged item gets no id, which makes its row be withdrawn.
    """
    holds = Holds(keeper.host, keeper.seat, exact=True)
    items = []
    for key in keys:
        item = await read_item(keeper.host.state_logs, key)
        read = await holds.position_at(key, at) if item else 0
        items.append(Item(key, item.id if item else "", claim, read))
    return tuple(items)


async def _source_of_run(keeper: Keeper, run: Run) -> Source:
    origin = run.origin
    saved = await saved_origin(keeper.host.store, keeper.seat, origin.turn_id)
    return Source(
        origin=origin,
        conversation=origin.conversation_identity or log_of_event(origin.triggers[0]),
        step=run.run_id,
        began=run.opened_at,
        is_trusted=saved is not None and saved.insiders,
        posts=keeper.host.company().posts_answers(keeper.seat),
    )


def _source_of_item(key: str, turn_id: str) -> Source:
    conversation = f"{TRACKER}:{key}"
    origin = Origin(
        turn_id=turn_id,
        partition_key=conversation,
        conversation_identity=conversation,
        work_item=WorkItem(backend=TRACKER, id=key),
    )
    return Source(origin=origin, conversation=conversation, step=turn_id)
