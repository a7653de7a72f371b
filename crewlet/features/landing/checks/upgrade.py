"""Migration: builds a branch's landing (`Landing`) from the records that release 0.3.1 kept.

Those are an item's `=work` landing and the request to merge. In a fleet of several releases, a node
of 0.3.1 may have had the seat since the landing was written, so a record can be newer than the
landing. A record is deleted once its branch has a landing. Otherwise it would undo each later
change of that landing.
"""

from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime
from typing import Final

from msgspec.structs import replace

from crewlet.agents.conversation.origins import saved_origin
from crewlet.events.bodies import WorkItem
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.inputs import Adopted, Overlooked, Stale
from crewlet.features.landing.checks.machine.landing import NEVER, Item, Landing, LastTurn, State
from crewlet.features.landing.checks.machine.leftover_rules import was_overlooked
from crewlet.features.landing.checks.machine.transitions import CUT_CHARS, quoted, with_words
from crewlet.features.landing.checks.machine.verdict import Finding
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.features.landing.checks.storage.landings import KEPT, SEARCHED
from crewlet.features.landing.checks.upgrade_work import forget_work, is_newer, read_work
from crewlet.features.work.tracker.lookup import read_item
from crewlet.sources.native import TRACKER
from crewlet.turns.context import log_of_event
from crewlet.turns.runs.publication import Publication
from crewlet.turns.runs.state_machine import Origin, Run

_STATES: Final[dict[str, State]] = {"passed": "passed", "failed": "failed", "merged": "merged"}


async def catch_up(controller: LandingController) -> None:
    """Bring each of the seat's landings up to date with any newer record of the old release."""
    for landing in list(controller.landings.values()):
        for key in landing.keys[:1]:
            await row_of_branch(controller, landing.branch, key, landing.repo)
        if landing.request and landing.words is None:
            await _note_quotes(controller, landing)


async def _note_quotes(controller: LandingController, landing: Landing) -> None:
    """Note which acts a request of a release up to 0.11.0 has shown, so that it stays valid.

    Only the tracker has their ids. Such a request has cut each text after CUT_CHARS.
    """
    async with controller.locked(landing) as apply:
        landing = await apply(None)
        if run := await controller.host.runs.find(landing.seat, landing.request):
            words = (await read_consent(controller.host, landing, exact=False)).words
            shown = [one for one in words if one.at < run.opened_at and len(one.text) <= CUT_CHARS]
            landing = with_words(replace(landing, words=()), shown)
            await apply(Adopted(quoted(landing, run.opened_at)))


async def note_overlooked(controller: LandingController) -> None:
    """Find, once, the passed work that releases up to 0.7.0 have put aside without a note."""
    if await SEARCHED.get(controller.host.store, controller.seat) is not None:
        return
    now = controller.host.clock.now()
    for landing in await controller.store.search(controller.seat):
        if was_overlooked(landing) and now - landing.changed_at < KEPT:
            with suppress(Stale):
                await controller.apply(landing, Overlooked())
            await controller.load_unmerged(landing.id)
    await SEARCHED.put(controller.host.store, controller.seat, now)


async def row_of_branch(controller: LandingController, branch: str, key: str, repo: str) -> Landing:
    """Return the branch's landing, with what an earlier version has recorded on the item `key`."""
    blank = await controller.blank_landing(repo, branch, key)
    async with controller.locked(blank) as apply:
        landing = await apply(None)
        work = await _recorded(controller, branch, key)
        if work is None or not is_newer(work, landing.work):
            return await _without_records(controller, landing, (key,))
        state = _STATES.get(work.verdict, "pushed")
        adopted = replace(
            blank,
            work=work,
            state=state,
            base=landing.base,
            made_for=landing.made_for,
            is_aside=landing.is_aside,
            starts=(*landing.starts, work.start) if work.start else landing.starts,
            items=await _items(controller, (key,), "", controller.host.clock.now()),
            source=landing.source
            if landing.source.conversation
            else _source_of_item(key, landing.id),
            needs_person="" if state == "merged" else landing.needs_person,
            asked="" if state == "merged" else landing.asked,
            requests=landing.requests,
            mender="person",
        )
        return await _without_records(controller, await apply(Adopted(adopted)), (key,))


async def row_of_request(controller: LandingController, run: Run, asked: Publication) -> Landing:
    """Return the landing that a request is about. Raises Stale if the seat has no such landing."""
    spec = controller.host.company().workspaces.get(controller.seat)
    item = run.origin.work_item
    key = item.id if item is not None and item.backend == TRACKER else ""
    blank = await controller.blank_landing(spec.repo if spec else "", asked.branch, key)
    if not blank.repo or asked.landing not in ("", blank.id):
        raise Stale("the seat has another repository now")
    async with controller.locked(blank) as apply:
        landing = await apply(None)
        if asked.landing:  # only a release with landings names the landing in its request
            return landing
        # The landing was already built, but a crash may have left the old records.
        if run.run_id in (landing.request, landing.answered):
            return await _without_records(controller, landing, asked.items)
        if landing.state == "merged" and landing.head == asked.commit:
            return landing
        adopted = replace(
            blank,
            work=await _work_of(controller, asked),
            state="waiting",
            claim=asked.commit,
            base=asked.base,
            made_for=landing.made_for,
            is_aside=landing.is_aside,
            starts=(*landing.starts, asked.start),
            items=await _items(controller, asked.items, "review", _last_read(controller, run)),
            source=await _source_of_run(controller, run),
            needs_person=sentences.ASKED_BEFORE,
            request=run.run_id,
            requests=asked.earlier + 1,
        )
        return await _without_records(controller, await apply(Adopted(adopted)), asked.items)


async def _without_records(
    controller: LandingController, landing: Landing, keys: Iterable[str]
) -> Landing:
    """Delete the old records of the landing's branch on these items, if the landing is stored."""
    if landing.changed_at != NEVER:
        for key in filter(None, keys):
            await forget_work(controller.host.store, key, landing.branch)
    return landing


def _last_read(controller: LandingController, run: Run) -> datetime:
    """Return the time up to which the agent is taken to have read the item.

    The old release noted no position, but kept a request open while its agent read the item. So it
    is the end of the request, or now.
    """
    return controller.host.clock.now() if run.end is None else run.end.at


async def _recorded(controller: LandingController, branch: str, key: str) -> Work | None:
    """Return the old record of the seat's branch on the item `key`, if there is one."""
    known = await read_work(controller.host.store, key) if key else []
    return next((one for one in known if (one.seat, one.branch) == (controller.seat, branch)), None)


async def _work_of(controller: LandingController, asked: Publication) -> Work:
    """Return the work that a request is about: its old record, or else what the request says.

    Work without an item has no other record than its request.
    """
    work = await _recorded(controller, asked.branch, next(iter(asked.items), ""))
    if work is not None and (work.head, work.verdict) == (asked.commit, "passed"):
        return work
    return Work(
        seat=controller.seat,
        branch=asked.branch,
        start=asked.start,
        head=asked.commit,
        file_count=len(asked.files) + asked.more_files,
        check=Finding(verdict="passed", head=asked.commit, text=asked.check),
    )


async def _items(
    controller: LandingController, keys: tuple[str, ...], claim: str, at: datetime
) -> tuple[Item, ...]:
    """Return the landing's items, each with `claim`, and as read up to the time `at`.

    A purged item gets no id, which makes its landing be withdrawn.
    """
    holds = HoldFinder(controller.host, controller.seat, exact=True)
    items = []
    for key in keys:
        item = await read_item(controller.host.state_logs, key)
        read = await holds.position_at(key, at) if item else 0
        items.append(Item(key, item.id if item else "", claim, read))
    return tuple(items)


async def _source_of_run(controller: LandingController, run: Run) -> LastTurn:
    origin = run.origin
    saved = await saved_origin(controller.host.store, controller.seat, origin.turn_id)
    return LastTurn(
        origin=origin,
        conversation=origin.conversation_identity or log_of_event(origin.triggers[0]),
        step=run.run_id,
        began=run.opened_at,
        is_trusted=saved is not None and saved.insiders,
        posts=controller.host.company().posts_answers(controller.seat),
    )


def _source_of_item(key: str, turn_id: str) -> LastTurn:
    conversation = f"{TRACKER}:{key}"
    origin = Origin(
        turn_id=turn_id,
        partition_key=conversation,
        conversation_identity=conversation,
        work_item=WorkItem(backend=TRACKER, id=key),
    )
    return LastTurn(origin=origin, conversation=conversation, step=turn_id)
