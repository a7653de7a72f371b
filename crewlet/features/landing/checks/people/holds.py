"""Finds why passed work must wait for its merge: an unread comment, a question or a blocker.

Such a reason is a *hold*. This reads the branch's items from the tracker. It also finds what people
have written about the work, and the items that no longer ask for it.

`row` is the branch's stored state, and a *position* is the place of a change in the tracker's log.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime

from msgspec import Struct
from msgspec.structs import replace

from crewlet.events.ids import named_id
from crewlet.features.approvals.grammar import read_answer
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.row import Hold, Item, Landing, new_landing
from crewlet.features.landing.checks.machine.thread import Effects, Post, effects, is_yes
from crewlet.features.landing.checks.machine.yes import CommentEffect, Remark, objection
from crewlet.features.landing.checks.people import chats, colleagues
from crewlet.features.landing.checks.people.items import CLOSED, closer_of, is_work_of
from crewlet.features.landing.checks.people.threads import (
    TASK_FIELDS,
    Record,
    end_of_task,
    is_words,
    remark_of,
    thread_of,
)
from crewlet.features.landing.checks.store import LandingStore
from crewlet.features.work.tracker.lookup import item_of, note_id, read_item
from crewlet.features.work.tracker.queries import MAX_PAGE, ItemHistory, OneItem, Show, start_of
from crewlet.features.work.tracker.reads.questions import HISTORY, SHOW
from crewlet.features.work.tracker.reads.surroundings import SURROUNDINGS, Surroundings
from crewlet.features.work.tracker.reads.trail import LAST_ACT, TRAIL, Names, Trail
from crewlet.features.work.tracker.results import CommentView, Detail, Entry
from crewlet.features.work.tracker.reviews import for_the_node
from crewlet.features.work.tracker.schema import STREAM, token
from crewlet.features.work.tracker.standing import STANDING, DroppedGoal, OfSeat, Standing
from crewlet.framework.feature import Host
from crewlet.sources.mentions import mentions
from crewlet.sources.native import NODE, POSITION, TRACKER
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Question, Rejected
from crewlet.turns.attempt import STOPPED
from crewlet.turns.contract.turn import Turn
from crewlet.turns.messages.cancelled import has_cancelled
from crewlet.turns.runs.request import Verdict


class Holds:
    """Reads the items of one seat. Methods raise LogRefusal, Rejected and StoreUnavailable.

    With `exact`, a read sees every confirmed write. Without, it is cheaper, but sees only the
    writes that this node knows of. `seat` may be '' for the plain reads of an item, such as `trail`
    and `thread`.
    """

    def __init__(self, host: Host, seat: str, *, exact: bool) -> None:
        self._host = host
        self._seat = seat
        self._exact = exact

    async def lost(self, row: Landing) -> tuple[str, ...]:
        """Return the keys of the row's items that no longer ask for the seat's work."""
        lost = []
        for known in row.items:
            item = await read_item(self._host.state_logs, known.key, stale=not self._exact)
            if item is None or item.id != known.id or not is_work_of(item, self._seat):
                lost.append(known.key)
        return tuple(lost)

    async def doubt(self, row: Landing) -> str:
        """Return why a person must decide whether the work is still wanted, or ''.

        Its task may have been stopped or its goal dropped, an outsider may have asked for it, or an
        unknown person may have written on its pull request.
        """
        if await self._has_stopped_task(row):
            return sentences.TASK_STOPPED
        if asker := await colleagues.cancelled_asker(self._host, row.source.conversation):
            return f"It was done for a task of {asker} that was cancelled, so a person decides."
        for key in row.claims:
            item = await self._read(STANDING, OfSeat(key=key, seat=self._seat))
            if goal := _unwanted_goal(item):
                return sentences.goal_dropped(key, goal.key)
            if item.is_for_outsider:
                return sentences.filed_for_outsider(key)
            found = await self._effects(row, key) if row.has_pull else ()
            if unknown := _of_unknown_people(found):
                return sentences.unknown_wrote(unknown[-1].by)
        return ""

    async def around(self, key: str) -> Surroundings:
        """Return facts about the items around this one, such as the assignees of its parts."""
        return await self._read(SURROUNDINGS, OneItem(key=key))

    async def trail(self, key: str) -> Trail:
        """Return the item and each goal above it, with people's changes and their blockers."""
        return await self._read(TRAIL, OneItem(key=key))

    async def last_change(self, item_ids: Iterable[str]) -> int:
        """Return the position of the last change to any of these items, or 0."""
        ids = tuple(item_ids)
        return await self._read(LAST_ACT, Names(names=ids)) if ids else 0

    async def latest_position(self) -> int:
        """Return the position of the last change to any item of the tracker, or 0."""
        return await self._read(LAST_ACT, Names())

    async def _has_stopped_task(self, row: Landing) -> bool:
        tasks = [named_id(row.seat, id) for id in row.tasks]
        for task in tasks:
            worked = await self._host.ledger.with_result(row.seat, task)
            if worked and worked.result and worked.result.outcome == STOPPED:
                return True
        return await has_cancelled(self._host.store, row.seat, tasks)  # this is kept for longer

    async def finished_goals(self, row: Landing) -> tuple[str, ...]:
        """Return the keys of the claimed items whose parts have done their work."""
        return tuple([key for key in row.claims if await self._is_finished_goal(key)])

    async def _is_finished_goal(self, key: str) -> bool:
        """Whether all parts are closed, and someone other than this seat has marked one as done.

        A part that the seat itself has closed had no check, and so proves nothing.
        """
        item = await read_item(self._host.state_logs, key, stale=not self._exact)
        if item is None or any(part.state not in CLOSED for part in item.children):
            return False
        for part in (one for one in item.children if one.state == "done"):
            if closer_of(await self.thread(part.key)) not in ("", self._seat):
                return True
        return False

    async def thread(self, key: str) -> Detail:
        """Return the item with its latest comments."""
        return await self._read(SHOW, Show(key=key))

    async def record(self, key: str) -> Record:
        """Return all changes of the item, and the item with as many comments as one read gives."""
        changes = await self._changes(key, 0)
        return Record(changes, await self._read(SHOW, Show(key=key, comments=MAX_PAGE)))

    async def _effects(self, row: Landing, key: str) -> Effects:
        return effects(row, await thread_of(self._host, row, await self.record(key)))

    async def comment_at(self, key: str, position: int) -> str:
        """Return the number of the comment at a position, or '' unless that is only a comment."""
        fields = await self.changes_at(key, position)
        return fields["comment"].new or "" if fields.keys() - {"followers"} == {"comment"} else ""

    async def changes_at(self, key: str, position: int) -> dict[str, Entry]:
        """Return what one write has changed, by field."""
        page = await self._read(HISTORY, ItemHistory(key=key, since=token(position - 1), limit=1))
        return {one.field: one for one in page.changes if start_of(one.position) == position}

    async def first(self, row: Landing) -> Hold | None:
        """Return the first thing that the work must wait for, or None.

        The items are read last, so that the least time passes between that read and the merge.
        """
        return await self._colleague(row) or await self.on_items(row)

    async def on_items(self, row: Landing) -> Hold | None:
        """Return the first hold on a claimed item: an open question, a blocker, or unread news."""
        for known in (one for one in row.items if one.claim):
            item = await self._read(SHOW, Show(key=known.key))
            if hold := next(_open_on(item, self._seat), None):
                return hold
            words = await self.words(known.key, known.read)
            if await self._unread(words):
                return Hold("unread", f"{self._seat} to read the news on {item.key}")
        return None

    async def _colleague(self, row: Landing) -> Hold | None:
        """Return a hold if a colleague's reply about the work is missing or still unread."""
        channels = await colleagues.unsettled(self._host, row)
        return Hold("question", f"an answer from {channels[0].target}") if channels else None

    async def remarks(self, row: Landing, after: int = 0) -> list[Remark]:
        """Return what people have written about the work, and the drops of its goals."""
        found = [*row.said, *await chats.in_mailbox(self._host, row)]
        for key in row.keys:
            found += [one for one in await self._goal_drop(key) if one.position > after]
            found += await self.on_item(row, key, after)
        return found

    async def on_item(self, row: Landing, key: str, after: int = 0) -> list[Remark]:
        """Return people's comments and edits on the item after the position `after`.

        With 0, they begin after the item was first given to an agent.
        """
        changes = await self._changes(key, after)
        start = after or end_of_task(self._host.company(), changes)
        changes = [one for one in changes if start_of(one.position) > start]
        changes = [one for one in changes if is_words(self._host.company(), one)]
        judged = await self._effects(row, key) if changes or row.has_pull else ()
        return [*_remarks(changes, judged), *_of_unknown_people(judged)]

    async def _goal_drop(self, key: str) -> list[Remark]:
        """Return the drop of the item's goal as a remark, or an empty list."""
        goal = _unwanted_goal(await self._read(STANDING, OfSeat(key=key, seat=self._seat)))
        changes = await self._changes(goal.key, goal.position - 1) if goal else []
        return [replace(remark_of(one), is_drop=True) for one in changes[:1]]

    async def since_yes(self, row: Landing) -> tuple[Remark, ...]:
        """Return what people have written after the row's yes, which ends that yes.

        With an open pull request this is empty. The order then depends on the forge's times, so the
        code that reads the forge decides it.
        """
        if row.yes is None or (row.pull is not None and row.pull.state == "open"):
            return ()
        remarks = await self.remarks(row, row.yes.heard)
        in_chat = (one for one in remarks if not (one.position or one.is_copied))
        later = (one for one in in_chat if objection(row.yes, [one]))
        return (*(one for one in remarks if one.position and not one.is_yes), *later)

    async def heard_before(self, row: Landing, verdict: Verdict) -> int:
        """Return the position of the last change before this yes, for `Yes.heard`. 0 for a no.

        For a yes in a comment, that is the comment's own position. The node may handle it only
        after further comments have come, and those must still count as later.
        """
        if verdict.answer != "yes":
            return 0
        if taken := [one for one in row.taken if one.event_id == verdict.event_id]:
            return taken[0].position
        with suppress(Rejected):  # the item was purged, which withdraws the row
            earlier = [one for one in await self.remarks(row) if one.at <= verdict.at]
            if verdict.event_id and row.needs_claim:  # only the request has stored the comment
                own = (one for one in earlier if one.is_yes and one.by == verdict.by)
                return max((one.position for one in own), default=0)
            latest = [await self.position_at(key, verdict.at) for key in row.keys]
            return max([0, *latest, *(one.position for one in earlier)])
        return 0

    async def read_by(self, turn: Turn, item: Item, began: datetime) -> int:
        """Return the position up to which the turn has read the item."""
        events = turn.events if item_of(turn) == item.key else ()
        woken = [str(one.metadata.get(POSITION, "")) for one in events if one.source == TRACKER]
        read = max([item.read, *map(start_of, woken)]) or await self.position_at(item.key, began)
        words = await self.words(item.key, read)
        unread = await self._unread(words)
        return max([read, *(one for one in words if not unread or one < unread[0])])

    async def position_at(self, key: str, moment: datetime) -> int:
        """Return the position of the item's last change up to that moment, or 0."""
        earlier = [one for one in await self._changes(key, 0) if _time(one) <= moment]
        return start_of(earlier[-1].position) if earlier else 0

    async def words(self, key: str, after: int) -> list[int]:
        """Return the positions of the later changes that are meant for the agent."""
        changes = await self._changes(key, after)
        changes = [one for one in changes if one.by not in (self._seat, NODE)]
        if not changes:
            return []
        item = await self.thread(key)
        for_others = (
            one for one in item.comments if _is_for_another(one, item.comments, self._seat)
        )
        aside = for_the_node(item.comments) | {str(one.number) for one in for_others}
        said = [one for one in changes if one.field == "comment" and one.new not in aside]
        positions = {start_of(one.position) for one in said}
        if any(not one.turn for one in said):
            positions -= await self._for_the_node(item)
        edits = {start_of(one.position) for one in changes if one.field in TASK_FIELDS}
        return sorted(positions | edits)

    async def _for_the_node(self, item: Detail) -> set[int]:
        """Return the positions of the comments that are for the node, and so reach no turn."""
        rows = await LandingStore(self._host.store).of_item(item.id)
        own = [row for row in rows if row.seat == self._seat] or [new_landing("", self._seat, "")]
        judged = [_by_position(await self._effects(row, item.key)) for row in own]
        return {post.position for one in judged for post, does in one.values() if does != "words"}

    async def _unread(self, words: Sequence[int]) -> list[int]:
        """Return those of these positions that no turn was given as a note while it ran."""
        if not words:
            return []
        notes = await self._host.ledger.worked(self._seat, [*map(note_id, words)])
        return [position for position in words if note_id(position) not in notes]

    async def _changes(self, key: str, after: int) -> list[Entry]:
        page = await self._read(HISTORY, ItemHistory(key=key, since=token(after) if after else ""))
        rest = await self._changes(key, start_of(page.next or "")) if page.more else []
        return [*page.changes, *rest]

    async def _read[A: Struct, R](self, question: Question[A, R], args: A) -> R:
        logs = self._host.state_logs
        if self._exact:
            return (await logs.read(question, args, surface="seat")).value
        known = Freshness(level="stale", min_position=logs.floors.of(STREAM))
        return (await logs.read(question, args, surface="rest", freshness=known)).value


def _by_position(judged: Effects) -> dict[int, tuple[Post, CommentEffect]]:
    """Return people's comments with their effects, by position in the tracker's log."""
    written = ((post, does) for post, does in judged if not post.is_approval)
    return {post.position: (post, does) for post, does in written}


def _remarks(changes: Sequence[Entry], judged: Effects) -> Iterator[Remark]:
    """Yield a remark for each change, except comments that are only courtesy."""
    comments = _by_position(judged)
    for change in changes:
        remark = remark_of(change)
        if change.field != "comment" or remark.position not in comments:
            yield remark
            continue
        post, does = comments[remark.position]
        if does != "courtesy":
            yield replace(remark, is_yes=is_yes(post, does))


def _of_unknown_people(judged: Effects) -> list[Remark]:
    """Return the comments on a forge by people who may or may not have the right to push.

    The item has no copy of these.
    """
    return [
        Remark(
            by=one.by, position=0, at=one.at, is_copied=True, read_at=one.read_at, review=one.review
        )
        for one, does in judged
        if does == "words" and one.place and not one.position
    ]


def _unwanted_goal(item: Standing) -> DroppedGoal | None:
    """Return the item's dropped goal, unless a person has said since that the item goes on."""
    goal = item.dropped_goal
    return goal if goal and read_answer(goal.answer).answer != "yes" else None


def _open_on(item: Detail, seat: str) -> Iterator[Hold]:
    """Yield a hold for each open question of the seat, and one for the item's open blockers.

    A question stops holding once the one who was asked has commented, in any words. Another person
    can answer only one question at a time, so their answer counts for all that the seat has put to
    the same addressee.
    """
    for question in (one for one in item.questions if one.by == seat):
        later = (one for one in item.comments if one.number > question.comment)
        alike = {one.number for one in item.comments if (one.by, one.ask) == (seat, question.ask)}
        if not any(_is_reply(one, question.ask, alike, seat) for one in later):
            yield Hold("question", f"an answer from {question.ask} on {item.key}")
    if item.waits_for:
        yield Hold("blocked", ", ".join(item.waits_for))


def _is_for_another(comment: CommentView, comments: Sequence[CommentView], seat: str) -> bool:
    """Whether an agent's comment is addressed only to others, so the seat need not read it.

    A person's comment is always for the seat too.
    """
    askers = (one.by for one in comments if one.number == comment.answers)
    addressed = {comment.ask, *askers, *map(str.lower, mentions(comment.text))} - {""}
    return bool(comment.turn and addressed) and seat not in addressed


def _is_reply(comment: CommentView, asked: str, questions: set[int], seat: str) -> bool:
    """Whether the comment answers a question to `asked`. `questions` are their numbers.

    A person who only mentions someone else has passed the question on, and not answered it.
    """
    if comment.turn:
        return comment.by == asked
    is_passed_on = bool({name.lower() for name in mentions(comment.text)} - {seat})
    return comment.answers in questions or (comment.by == asked and not is_passed_on)


def _time(entry: Entry | CommentView) -> datetime:
    return datetime.fromisoformat(entry.at)
