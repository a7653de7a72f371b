"""Finds what keeps passed work from the base: unread words, an open question or a blocker."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Final, TypeVar

from msgspec import Struct

from crewlet.features.a2a.store import ChannelStore
from crewlet.features.approvals.wording import read_answer
from crewlet.features.checks.machine import sentences
from crewlet.features.checks.machine.row import Hold, Item, Landing
from crewlet.features.checks.machine.yes import Remark
from crewlet.features.checks.people.items import CLOSED, closer_of, is_work_of
from crewlet.features.domains.seats import is_agent
from crewlet.features.feature import Host
from crewlet.features.tracker.lookup import item_of, note_id, read_item
from crewlet.features.tracker.queries import ItemHistory, Show, start_of
from crewlet.features.tracker.questions import HISTORY, SHOW
from crewlet.features.tracker.results import CommentView, Detail, Entry
from crewlet.features.tracker.reviews import for_the_node
from crewlet.features.tracker.schema import STREAM, token
from crewlet.features.tracker.standing import STANDING, DroppedGoal, OfSeat, Standing
from crewlet.sources.mentions import mentions
from crewlet.sources.native import NODE, POSITION, TRACKER
from crewlet.storage.statelog.answers import Freshness
from crewlet.storage.statelog.domain import Question, Rejected
from crewlet.turns.contract.turn import Turn
from crewlet.turns.runs.request import Verdict
from crewlet.turns.runs.state_machine import Run

A = TypeVar("A", bound=Struct)
R = TypeVar("R", bound=Struct)

_TASK: Final = ("title", "body")


class Holds:
    """Reads the items of one seat. Methods raise LogRefusal, Rejected and StoreUnavailable.

    With `exact`, they see every confirmed write, and else those that this node knows of."""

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
        """Say why the company may not want the row's items, or return ''."""
        for key in row.claims:
            item = await self._read(STANDING, OfSeat(key=key, seat=self._seat))
            if goal := _unwanted_goal(item):
                return sentences.goal_dropped(key, goal.key)
            if item.is_for_outsider:
                return sentences.filed_for_outsider(key)
        return ""

    async def finished_goals(self, row: Landing) -> tuple[str, ...]:
        """Return the keys of the claimed items whose parts have done their work."""
        return tuple([key for key in row.claims if await self._is_finished_goal(key)])

    async def _is_finished_goal(self, key: str) -> bool:
        """A part that the seat itself has closed had no check, and so proves nothing."""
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

    async def comment_at(self, key: str, position: int) -> str:
        """Return the number of the comment at a position, or '' if that change did more."""
        change = await self._read(HISTORY, ItemHistory(key=key, since=token(position - 1), limit=1))
        fields = {one.field: one.new or "" for one in change.changes if one.field != "followers"}
        is_there = all(start_of(one.position) == position for one in change.changes)
        return fields["comment"] if is_there and fields.keys() == {"comment"} else ""

    async def first(self, row: Landing) -> Hold | None:
        """The items are read last, because a merge follows at once."""
        return await self._colleague(row) or await self.on_items(row)

    async def on_items(self, row: Landing) -> Hold | None:
        for known in (one for one in row.items if one.claim):
            item = await self._read(SHOW, Show(key=known.key))
            if hold := next(_open_on(item, self._seat), None):
                return hold
            words = await self.words(known.key, known.read)
            if await self._unread(words):
                return Hold("unread", f"{self._seat} to read the news on {item.key}")
        return None

    async def _colleague(self, row: Landing) -> Hold | None:
        """An answer that has come since the turn began still waits in the mailbox."""
        source = row.source
        for channel in (one.channel for one in await ChannelStore(self._host.store).all()):
            is_here = channel.asked_in == source.conversation
            if channel.asker != self._seat or not (
                is_here or channel.turn_id == source.origin.turn_id
            ):
                continue
            latest = channel.reply.at if channel.reply else channel.opened_at
            if channel.state == "open" or latest > source.began:
                return Hold("question", f"an answer from {channel.target}")
        return None

    async def remarks(self, row: Landing, after: int = 0) -> list[Remark]:
        """Return what people have written on the row's items, and the drops of their goals."""
        found = []
        for key in row.keys:
            found += [one for one in await self._goal_drop(key) if one.position > after]
            changes = [one for one in await self._changes(key, after) if self._is_remark(one)]
            comments = (await self.thread(key)).comments if changes else ()
            yeses = {str(one.number) for one in comments if read_answer(one.text).answer == "yes"}
            found += [
                Remark(
                    by=one.by,
                    position=start_of(one.position),
                    at=_time(one),
                    is_yes=one.field == "comment" and one.new in yeses,
                )
                for one in changes
            ]
        return found

    async def _goal_drop(self, key: str) -> list[Remark]:
        goal = _unwanted_goal(await self._read(STANDING, OfSeat(key=key, seat=self._seat)))
        changes = await self._changes(goal.key, goal.position - 1) if goal else []
        return [
            Remark(by=one.by, position=start_of(one.position), at=_time(one)) for one in changes[:1]
        ]

    def _is_remark(self, change: Entry) -> bool:
        """The node posts a request and its reminders in the seat's name, outside any turn."""
        if change.turn or change.by == NODE or is_agent(self._host.company(), change.by):
            return False
        return change.field in (*_TASK, "comment")

    async def since_yes(self, row: Landing) -> tuple[Remark, ...]:
        """Return the remarks that end the yes. Only its follower can date a pull request's."""
        if row.yes is None or (row.pull is not None and row.pull.state == "open"):
            return ()
        return tuple(one for one in await self.remarks(row, row.yes.heard) if not one.is_yes)

    async def heard_before(self, row: Landing, verdict: Verdict) -> int:
        """Return `Yes.heard`. A yes in a comment may be taken only after further comments."""
        earlier = []
        if verdict.answer == "yes":
            with suppress(Rejected):  # the item was purged, which withdraws the row
                earlier = [one for one in await self.remarks(row) if one.at <= verdict.at]
        if verdict.event_id and row.needs_claim:
            earlier = [one for one in earlier if one.is_yes and one.by == verdict.by]
        return max((one.position for one in earlier), default=0)

    async def read_by(self, turn: Turn, item: Item, began: datetime) -> int:
        """Return the position up to which the turn has read the item."""
        events = turn.events if item_of(turn) == item.key else ()
        woken = [str(one.metadata.get(POSITION, "")) for one in events if one.source == TRACKER]
        read = max([item.read, *map(start_of, woken)]) or await self.position_at(item.key, began)
        words = await self.words(item.key, read)
        unread = await self._unread(words)
        return max([read, *(one for one in words if not unread or one < unread[0])])

    async def position_at(self, key: str, moment: datetime) -> int:
        earlier = [one for one in await self._changes(key, 0) if _time(one) <= moment]
        return start_of(earlier[-1].position) if earlier else 0

    async def words(self, key: str, after: int) -> list[int]:
        """Return the positions of the later changes that are meant for the agent."""
        changes = await self._changes(key, after)
        changes = [one for one in changes if one.by not in (self._seat, NODE)]
        if not changes:
            return []
        comments = (await self._read(SHOW, Show(key=key))).comments
        numbers = {one.new for one in changes if one.field == "comment"}
        aside = for_the_node(comments) | {
            str(one.number)
            for one in comments
            if str(one.number) in numbers
            if _is_for_another(one, comments, self._seat) or await self._is_verdict(key, one)
        }
        return [
            start_of(one.position)
            for one in changes
            if one.field in _TASK or (one.field == "comment" and one.new not in aside)
        ]

    async def _is_verdict(self, key: str, comment: CommentView) -> bool:
        """A yes or no to a request is for the node, and reaches no turn as a comment."""
        if comment.turn or read_answer(comment.text).answer == "text":
            return False
        runs = await self._host.runs.all(self._seat)
        here = (run for run in runs if run.origin.conversation_identity == f"{TRACKER}:{key}")
        return any(_answers(comment, run) for run in here)

    async def _unread(self, words: Sequence[int]) -> list[int]:
        """A running turn gets a person's words as notes."""
        if not words:
            return []
        notes = await self._host.ledger.worked(self._seat, [*map(note_id, words)])
        return [position for position in words if note_id(position) not in notes]

    async def _changes(self, key: str, after: int) -> list[Entry]:
        page = await self._read(HISTORY, ItemHistory(key=key, since=token(after) if after else ""))
        rest = await self._changes(key, start_of(page.next or "")) if page.more else []
        return [*page.changes, *rest]

    async def _read(self, question: Question[A, R], args: A) -> R:
        logs = self._host.state_logs
        if self._exact:
            return (await logs.read(question, args, surface="seat")).value
        known = Freshness(level="stale", min_position=logs.floors.of(STREAM))
        return (await logs.read(question, args, surface="rest", freshness=known)).value


def _unwanted_goal(item: Standing) -> DroppedGoal | None:
    """Return the item's dropped goal, unless a person has said since that the item goes on."""
    goal = item.dropped_goal
    return goal if goal and read_answer(goal.answer).answer != "yes" else None


def _open_on(item: Detail, seat: str) -> Iterator[Hold]:
    """A question stops holding once the one who was asked has commented, in any words."""
    for question in (one for one in item.questions if one.by == seat):
        later = (one for one in item.comments if one.number > question.comment)
        if all(one.by != question.ask for one in later):
            yield Hold("question", f"an answer from {question.ask} on {item.key}")
    if item.waits_for:
        yield Hold("blocked", ", ".join(item.waits_for))


def _is_for_another(comment: CommentView, comments: Sequence[CommentView], seat: str) -> bool:
    """Only a colleague's comment can be. All that a person writes is for the agent too."""
    askers = (one.by for one in comments if one.number == comment.answers)
    addressed = {comment.ask, *askers, *map(str.lower, mentions(comment.text))} - {""}
    return bool(comment.turn and addressed) and seat not in addressed


def _answers(comment: CommentView, run: Run) -> bool:
    """A comment's time is cut to the second."""
    if run.request is None or comment.by not in run.of:
        return False
    if _time(comment) < run.opened_at.replace(microsecond=0):
        return False
    verdict = run.request.verdict
    return not run.over or bool(verdict and verdict.event_id and _time(comment) <= verdict.at)


def _time(entry: Entry | CommentView) -> datetime:
    return datetime.fromisoformat(entry.at)
