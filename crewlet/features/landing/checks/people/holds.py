"""Finds why passed work must wait for its merge: an unread comment, a question or a blocker.

It also finds the items that no longer ask for the work, and how far an agent has read an item.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from typing import Final

from crewlet.events.ids import named_id
from crewlet.features.approvals.grammar import read_answer
from crewlet.features.landing.checks.lineage.threads import comments_on
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.landing import Hold, Item, Landing, new_landing
from crewlet.features.landing.checks.people import colleagues
from crewlet.features.landing.checks.people.items import CLOSED, closer_of, is_work_of
from crewlet.features.landing.checks.people.tracker_reader import TrackerReader
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.eligibility import ELIGIBILITY, DroppedGoal, Eligibility, OfSeat
from crewlet.features.work.tracker.lookup import item_of, note_id, read_item
from crewlet.features.work.tracker.queries import Show, start_of
from crewlet.features.work.tracker.reads.questions import SHOW
from crewlet.features.work.tracker.results import CommentView, Detail
from crewlet.features.work.tracker.reviews import for_the_node
from crewlet.framework.feature import Host
from crewlet.sources.mentions import mentions
from crewlet.sources.native import NODE, POSITION, TRACKER
from crewlet.storage.statelog.domain import Rejected
from crewlet.turns.attempt import STOPPED
from crewlet.turns.contract.turn import Turn
from crewlet.turns.messages.cancelled import has_cancelled

TASK_FIELDS: Final = ("title", "body")


class HoldFinder(TrackerReader):
    """Reads the items of one seat."""

    def __init__(self, host: Host, seat: str, *, exact: bool) -> None:
        self._host = host
        self._seat = seat
        self._exact = exact
        super().__init__(host, exact=exact)

    async def lost_items(self, landing: Landing) -> tuple[str, ...]:
        """Return the keys of the landing's items that no longer ask for the seat's work."""
        lost = []
        for known in landing.items:
            with suppress(Rejected):  # it was purged
                item = await self.item(known.key)
                if item.id == known.id and is_work_of(item, self._seat):
                    continue
            lost.append(known.key)
        return tuple(lost)

    async def why_needs_person(self, landing: Landing) -> str:
        """Return why a person must decide whether the work is still wanted, or ''.

        Its task may have been stopped or its goal dropped, or an outsider may have asked for it.
        """
        if await self._has_stopped_task(landing):
            return sentences.TASK_STOPPED
        if asker := await colleagues.cancelled_asker(self._host, landing.last_turn.conversation):
            return f"It was done for a task of {asker} that was cancelled, so a person decides."
        for key in landing.claimed_states:
            item = await self._read(ELIGIBILITY, OfSeat(key=key, seat=self._seat))
            if goal := unwanted_goal(item):
                return sentences.goal_dropped(key, goal.key)
            if item.is_for_outsider:
                return sentences.filed_for_outsider(key)
        return ""

    async def _has_stopped_task(self, landing: Landing) -> bool:
        tasks = [named_id(landing.seat, id) for id in landing.tasks]
        for task in tasks:
            worked = await self._host.ledger.with_result(landing.seat, task)
            if worked and worked.result and worked.result.outcome == STOPPED:
                return True
        return await has_cancelled(self._host.store, landing.seat, tasks)  # this is kept for longer

    async def finished_goals(self, landing: Landing) -> tuple[str, ...]:
        """Return the keys of the claimed items whose parts have done their work."""
        return tuple([key for key in landing.claimed_states if await self._is_finished_goal(key)])

    async def _is_finished_goal(self, key: str) -> bool:
        """Whether all parts are closed, and someone other than this seat has marked one as done.

        A part that the seat itself has closed had no check, and so proves nothing.
        """
        item = await read_item(self._host.state_logs, key, stale=not self._exact)
        if item is None or any(part.state not in CLOSED for part in item.children):
            return False
        for part in (one for one in item.children if one.state == "done"):
            if closer_of(await self.item(part.key)) not in ("", self._seat):
                return True
        return False

    async def first_hold(self, landing: Landing) -> Hold | None:
        """Return the first thing that the work must wait for, or None.

        The items are read last, so that the least time passes between that read and the merge.
        """
        return await self._hold_for_colleague(landing) or await self.hold_on_items(landing)

    async def hold_on_items(self, landing: Landing) -> Hold | None:
        """Return the first hold on a claimed item: a question, a blocker or an unread comment."""
        for landing_item in (one for one in landing.items if one.claimed_state):
            item = await self._read(SHOW, Show(key=landing_item.key))
            if hold := next(_holds_on(item, self._seat), None):
                return hold
            positions = await self.updates_for_agent(landing_item.key, landing_item.read_position)
            if await self._unread(positions):
                return Hold("unread", f"{self._seat} to read the news on {item.key}")
        return None

    async def _hold_for_colleague(self, landing: Landing) -> Hold | None:
        """Return a hold if a colleague's reply about the work is missing or still unread."""
        channels = await colleagues.unsettled_questions(self._host, landing)
        return Hold("question", f"an answer from {channels[0].target}") if channels else None

    async def read_by(self, turn: Turn, item: Item, began: datetime) -> int:
        """Return the position up to which the turn has read the item."""
        events = turn.events if item_of(turn) == item.key else ()
        notified_positions = [
            str(one.metadata.get(POSITION, "")) for one in events if one.source == TRACKER
        ]
        read = max(
            [item.read_position, *map(start_of, notified_positions)]
        ) or await self.position_at(item.key, began)
        positions = await self.updates_for_agent(item.key, read)
        unread = await self._unread(positions)
        return max([read, *(one for one in positions if not unread or one < unread[0])])

    async def updates_for_agent(self, key: str, after: int) -> list[int]:
        """Return the positions of the later changes that are meant for the agent."""
        changes = await self._changes(key, after)
        changes = [one for one in changes if one.by not in (self._seat, NODE)]
        if not changes:
            return []
        item = await self.item(key)
        for_others = (
            one for one in item.comments if _is_for_another(one, item.comments, self._seat)
        )
        ignored = for_the_node(item.comments) | {str(one.number) for one in for_others}
        comments = [one for one in changes if one.field == "comment" and one.new not in ignored]
        positions = {start_of(one.position) for one in comments}
        if any(not one.turn for one in comments):
            positions -= await self._commands_and_courtesy(item)
        edits = {start_of(one.position) for one in changes if one.field in TASK_FIELDS}
        return sorted(positions | edits)

    async def _commands_and_courtesy(self, item: Detail) -> set[int]:
        """Return the positions of the comments that are for the node, and so reach no turn.

        Examples are a yes, a no and a thanks. Only a comment handled as "words" goes to the agent.
        """
        landings = await LandingStore(self._host.store).of_item(item.id)
        own = [landing for landing in landings if landing.seat == self._seat] or [
            new_landing("", self._seat, "")
        ]
        judged = [await comments_on(self.reads, landing, item.key) for landing in own]
        return {one.position for posts, _ in judged for one in posts if one.handled_as != "words"}

    async def _unread(self, positions: Sequence[int]) -> list[int]:
        """Return those of these positions that no turn was given as a note while it ran."""
        if not positions:
            return []
        notes = await self._host.ledger.worked(self._seat, [*map(note_id, positions)])
        return [position for position in positions if note_id(position) not in notes]


def unwanted_goal(item: Eligibility) -> DroppedGoal | None:
    """Return the item's dropped goal, unless a person has said since that the item goes on."""
    goal = item.dropped_goal
    return goal if goal and read_answer(goal.answer).answer != "yes" else None


def _holds_on(item: Detail, seat: str) -> Iterator[Hold]:
    """Yield a hold for each open question of the seat, for blockers, and for a waiting plan.

    A question stops holding once the person who was asked has written any comment.

    Another person may answer in their place, but a comment can answer only one question. So such an
    answer counts for all questions that the seat has put to the same person.
    """
    for question in (one for one in item.questions if one.by == seat):
        later = (one for one in item.comments if one.number > question.comment)
        alike = {one.number for one in item.comments if (one.by, one.ask) == (seat, question.ask)}
        if not any(_is_reply(one, question.ask, alike, seat) for one in later):
            yield Hold("question", f"an answer from {question.ask} on {item.key}")
    if item.waits_for:
        yield Hold("blocked", ", ".join(item.waits_for))
    if item.plan and item.plan.waits:
        yield Hold("plan", f"a yes to the plan of {item.plan.of or item.key}")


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
