"""Posts a seat's answers and notices as comments on items of the tracker."""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Final

from crewlet.common.redaction import redacted_for_storage
from crewlet.company import Company
from crewlet.errors import CrewletError, StoreUnavailable
from crewlet.features.outbound.failure import PostFailed
from crewlet.framework.domains.seats import is_agent, is_agent_or_program
from crewlet.sources import native
from crewlet.storage.statelog.envelope import SEAT, SYSTEM, Author
from crewlet.storage.statelog.operation_id import derived_op_id, renewed
from crewlet.storage.statelog.refusals import LogRefusal
from crewlet.storage.statelog.service import StateLogService

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import CommentView, Detail

NODE: Final = Author(name=native.NODE, role=SYSTEM)

MAX_SKEW: Final = timedelta(seconds=2)
"""How much earlier than its turn's start a comment may be dated.

A comment's time comes from the broker's clock, and is cut to the second.
"""


class ItemComments:
    """Implements `crewlet.features.outbound.poster.Items`. The tracker is imported on first use."""

    def __init__(self, service: StateLogService, company: Callable[[], Company]) -> None:
        self._service = service
        self._company = company
        self.after_answer: Callable[[str, Detail, str], Awaitable[None]] | None = None
        """A hook that may add the node's comment below a seat's answer, with the given id."""
        self.has_other_claim: Callable[[str, Detail], Awaitable[bool]] | None = None
        """A hook that says whether another seat's finished work waits on the item."""

    async def answer(
        self, handle: str, key: str, text: str, marker: str, since: datetime, turns: Sequence[str]
    ) -> bool:
        """Post a turn's answer on the item `key`, as the reply to the seat's open question if any.

        `turns` are the turns of this task, which began at `since`. `marker` makes a repeated call
        harmless. Return True if the answer is posted, by this call or by an earlier try.

        Return False and post nothing if the turns have themselves commented the same words, or have
        only approved or rejected work in a review.

        If the question has options and the answer names none, the question stays open, and a model
        is asked again.
        """
        from crewlet.features.work.tracker import colleagues, queries, reviews
        from crewlet.features.work.tracker.reads import questions
        from crewlet.features.work.tracker.writes.comments import option_in

        with _as_post_failure():
            item_read = await self._service.read(
                questions.SHOW, queries.Show(key=key), surface="seat"
            )
        parts = _split_into_comments(text)
        comments = item_read.value.comments
        already_written = _written_in(turns, since, comments)
        open_questions = [
            one
            for one in comments
            if one.ask == handle and not one.answered_in and datetime.fromisoformat(one.at) <= since
        ]
        was_posted = all(part in already_written for part in parts)
        is_new = not (
            was_posted
            or any(one.split() == text.split() for one in already_written)
            or (not open_questions and reviews.only_gave_verdict(turns, comments))
        )
        lacks_choice = (
            open_questions
            and open_questions[-1].options
            and not option_in(text, open_questions[-1].options)
        )
        if is_new:
            by = Author(name=handle, role=SEAT, seat=handle, turn=turns[0])
            answers = open_questions[-1].number if open_questions and not lacks_choice else None
            for index, part in enumerate(parts):
                await self._add(
                    by,
                    self._op_id(since, marker, f"answer{index or ''}"),
                    key,
                    part,
                    answers=answers if index == len(parts) - 1 else None,
                    mentions=colleagues.mentioned(self._company(), (part,)),
                )
        if self.after_answer and (was_posted or is_new):
            with _as_post_failure():
                await self.after_answer(
                    handle, item_read.value, self._op_id(since, marker, "after")
                )
        if lacks_choice and is_agent_or_program(self._company(), handle):
            reminder = _asking_again(open_questions[-1])
            if all(one.text != reminder for one in comments):
                op_id = self._op_id(since, marker, "again")
                await self._add(NODE, op_id, key, reminder, mentions=(handle,))
        return was_posted or is_new

    async def result(
        self, handle: str, key: str, text: str, marker: str, since: datetime, turns: Sequence[str]
    ) -> bool:
        """Post an answer that was not asked for. Return False if it was left out.

        It is left out if the turns have written the same, or if the item is open and another agent
        has it, or has finished work that waits on it.
        """
        from crewlet.features.work.tracker import queries
        from crewlet.features.work.tracker.items import OPEN_STATES
        from crewlet.features.work.tracker.reads import questions

        with _as_post_failure():
            item_read = await self._service.read(
                questions.SHOW, queries.Show(key=key), surface="seat"
            )
            is_claimed = self.has_other_claim and await self.has_other_claim(
                handle, item_read.value
            )
        assignee = item_read.value.assignee or handle
        is_colleagues = assignee != handle and is_agent(self._company(), assignee)
        if (is_colleagues or is_claimed) and item_read.value.state in OPEN_STATES:
            # The comment would hold up that agent's merge: it counts as unread, and wakes no turn.
            return False
        own = _written_in(turns, since, item_read.value.comments)
        if any(one.split() == text.split() for one in own):
            return False
        by = Author(name=native.UNASKED_RESULT, role=SEAT, seat=handle, turn=turns[0])
        for index, part in enumerate(_split_into_comments(text)):
            op_id = self._op_id(since, marker, f"answer{index or ''}")
            await self._add(by, op_id, key, part)
        return True

    async def notice(self, handle: str, key: str, text: str, marker: str) -> None:
        """Post a notice for people as the seat. A repeat on the same day adds nothing."""
        # The mentions in the text address no seat: the notifier tells those people itself.
        today = self._service.clock.now().replace(hour=0, minute=0, second=0, microsecond=0)
        by = Author(name=handle, role=SEAT, seat=handle)
        for index, part in enumerate(_split_into_comments(text)):
            await self._add(
                by, derived_op_id(today, marker, step=f"notice{index or ''}"), key, part
            )

    def _op_id(self, since: datetime, marker: str, step: str) -> str:
        """Return the operation id of one comment, which is the same in each attempt.

        An id contains a time, and the tracker refuses one that is too old. An interrupted turn can
        last longer than that, so the time is moved on if needed.
        """
        return derived_op_id(renewed(since, self._service.clock.now()), marker, step=step)

    async def _add(
        self,
        by: Author,
        op_id: str,
        key: str,
        text: str,
        answers: int | None = None,
        mentions: tuple[str, ...] = (),
    ) -> None:
        """Write one comment. Raises PostFailed.

        If it is refused as the answer to the question `answers`, it is written as a plain comment.
        """
        from crewlet.features.work.tracker.writes import commands

        try:
            with _as_post_failure():
                args = commands.AddComment(key=key, text=text, answers=answers, mentions=mentions)
                written = await self._service.write(commands.ADD_COMMENT, args, by=by, op_id=op_id)
        except PostFailed as failure:
            cause = failure.__cause__
            if isinstance(cause, LogRefusal) and cause.code == "op_reused":
                # An earlier attempt has posted it, with other arguments, because the item or the
                # company was different then.
                return
            if failure.kind != "permanent" or answers is None:
                raise
            # Another seat may have answered the question since the read.
            await self._add(by, f"{op_id}-plain", key, text, mentions=mentions)
            return
        if written.outcome == "unknown":
            raise PostFailed("outage", "the broker did not confirm the comment", unknown=True)


def _written_in(
    turns: Sequence[str], since: datetime, comments: Sequence[CommentView]
) -> list[str]:
    """Return the texts of the comments that these turns have written."""
    own = (one for one in comments if one.turn in turns)
    return [one.text for one in own if datetime.fromisoformat(one.at) >= since - MAX_SKEW]


def _asking_again(question: CommentView) -> str:
    return (
        f"@{question.ask} the question in comment {question.number} is still open. "
        f"Answer with one of its options and nothing else: {' | '.join(question.options)}"
    )


@contextmanager
def _as_post_failure() -> Iterator[None]:
    """Turn the tracker's errors into PostFailed, which says whether to try again."""
    try:
        yield
    except LogRefusal as refused:
        if refused.code == "deleted":
            raise PostFailed("permanent", str(refused)) from refused
        wait_s = refused.retry_after_s or 0.0
        raise PostFailed("outage", str(refused), retry_after_s=wait_s) from refused
    except StoreUnavailable as error:
        raise PostFailed("outage", str(error)) from error
    except (CrewletError, ValueError) as error:
        raise PostFailed("permanent", str(error)) from error


def _split_into_comments(text: str) -> list[str]:
    """Return the text without secrets, as the comments that it needs."""
    from crewlet.features.outbound.text import split_markdown
    from crewlet.features.work.tracker.fields import MAX_TEXT_BYTES

    text = redacted_for_storage(text)
    parts = split_markdown(text, MAX_TEXT_BYTES, lambda part: len(part.encode()))
    return list(filter(None, (part.strip("\n").rstrip() for part in parts)))
