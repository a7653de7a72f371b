"""Decides when the callers of a seat that has asked colleagues get their answer, and which.

A caller asks the lead, who asks a developer and ends its turn with "I have asked". The caller
should get the lead's later answer, after the reply. An `Inquiry` tracks that.

It begins with a model's first question about a message. It ends with the turn after which no
message is due: neither a colleague's reply, nor the caller's own if its turn must run again. No
I/O.
"""

import hashlib
import re
from collections.abc import Collection
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from crewlet.common.wording import ASK_RECEIPT
from crewlet.events.ids import derived_id, named_id
from crewlet.turns.contract.branch import NO_CHANGE
from crewlet.turns.ledger.store import Result

CONSULT_DIGITS: Final = 20
"""The hex digits in the id of a consult's channel. Any other channel's id has 12."""

_RECEIPT: Final = ASK_RECEIPT.format(handle=r"[\w-]+", channel=r"[\w-]+")
_RECEIPT_LINE: Final = re.compile(rf"^{_RECEIPT}$", re.MULTILINE)
"""Matches the node's own line that confirms a question to a colleague. It is no answer."""


def request_id(channel: str) -> str:
    """The id of the inbox message with a channel's question.

    That of a consult is the id of a named task, so that the question can be cancelled like one.
    """
    return named_id(channel, "request") if is_consult(channel) else derived_id(channel, "request")


def consult_channel(answer_key: str) -> str:
    """The id of the channel whose answer becomes this row of a task's steps."""
    return f"a2a-{hashlib.sha256(answer_key.encode()).hexdigest()[:CONSULT_DIGITS]}"


def is_consult(channel: str) -> bool:
    return len(channel) == len("a2a-") + CONSULT_DIGITS


def reply_id(channel: str) -> str:
    """The id of the inbox message with a channel's reply."""
    return derived_id(channel, "message")


class Question(Struct, frozen=True):
    channel: str
    colleague: str

    @property
    def reply(self) -> str:
        return reply_id(self.channel)


class Work(Struct, frozen=True):
    """The node's line about a turn's checkout, and the verdict of its check."""

    branch: str
    line: str
    verdict: str


class TurnEnd(Struct, frozen=True, kw_only=True):
    """A turn that will not run again, and the ids of the `messages` that it has handled.

    `asked` has the ids of the replies to the questions that this turn has asked.
    """

    turn_id: str
    messages: tuple[str, ...]
    result: Result
    asked: tuple[str, ...] = ()
    branch: str = ""


class Inquiry(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The stored state of one inquiry.

    - `callers` are the messages that wait for the answer.
    - `channel` is the channel of a caller that is a colleague's question, if it is known.
    - `due` are the messages that still need a turn.
    - `words` and `work` are the answer and the lines about work from the turns so far.
    - `result` is the final answer, given by the turn `ended_by`. After that, nothing changes.
    """

    id: str
    callers: tuple[str, ...] = ()
    channel: str = ""
    questions: tuple[Question, ...] = ()
    due: tuple[str, ...] = ()
    words: str = ""
    work: tuple[Work, ...] = ()
    result: Result | None = None
    ended_by: str = ""

    @property
    def replies(self) -> set[str]:
        return {one.reply for one in self.questions}

    @property
    def messages(self) -> set[str]:
        return {*self.callers, *self.replies}

    @property
    def awaits(self) -> tuple[str, ...]:
        """The colleagues whose replies are due."""
        waiting = (one.colleague for one in self.questions if one.reply in self.due)
        return tuple(dict.fromkeys(waiting))


def still_due(inquiry: Inquiry, handled: Collection[str]) -> tuple[str, ...]:
    """The messages that keep the callers waiting after a turn that has handled these."""
    return tuple(id for id in inquiry.due if id not in handled)


def hears_last_reply(inquiry: Inquiry, handled: Collection[str]) -> bool:
    """Whether the `handled` messages include a due one, and leave no reply outstanding."""
    left = still_due(inquiry, handled)
    return left != inquiry.due and inquiry.replies.isdisjoint(left)


def may_be_silent(inquiry: Inquiry, handled: Collection[str]) -> bool:
    """Whether the callers get an answer although this turn gives none."""
    return bool(still_due(inquiry, handled) or _words_that_stand(inquiry, handled))


def _words_that_stand(inquiry: Inquiry, handled: Collection[str]) -> str:
    """Return the answer so far, unless this turn hears a reply.

    Words from before a reply, such as "I have asked QA", are no answer once it is heard.
    """
    hears_reply = not inquiry.replies.intersection(inquiry.due).isdisjoint(handled)
    return "" if hears_reply else inquiry.words


def with_callers(inquiry: Inquiry, callers: Collection[str], triggers: Collection[str]) -> Inquiry:
    """Add callers.

    A caller among the turn's `triggers` is also due, because it comes back if the turn fails.
    """
    if inquiry.result is not None:
        return inquiry
    new = [id for id in callers if id not in inquiry.callers]
    due = (*inquiry.due, *(id for id in new if id in triggers))
    return replace(inquiry, callers=(*inquiry.callers, *new), due=due)


def with_question(inquiry: Inquiry, question: Question) -> Inquiry:
    if inquiry.result is not None or question in inquiry.questions:
        return inquiry
    questions = (*inquiry.questions, question)
    return replace(inquiry, questions=questions, due=(*inquiry.due, question.reply))


def without_question(inquiry: Inquiry, question: Question) -> Inquiry:
    questions = tuple(one for one in inquiry.questions if one != question)
    return replace(inquiry, questions=questions, due=still_due(inquiry, [question.reply]))


def after_turn(inquiry: Inquiry, end: TurnEnd) -> Inquiry:
    """Take in a turn's result, and end the inquiry if no message is due any more.

    A turn that is stopped or given up ends it at once. A repeat changes nothing.
    """
    due = still_due(inquiry, end.messages)
    if due == inquiry.due:
        return inquiry
    words = _words_after(inquiry, end)
    work = _work_after(inquiry.work, Work(end.branch, end.result.work, end.result.verdict))
    has_finished = end.result.outcome == "ack"
    if due and has_finished:
        return replace(inquiry, due=due, words=words, work=work)
    result = replace(
        end.result,
        answer=words if has_finished else "",
        work="\n".join(one.line for one in work),
        verdict=_verdict_of(work),
    )
    return replace(inquiry, due=(), words="", work=(), result=result, ended_by=end.turn_id)


def _words_after(inquiry: Inquiry, end: TurnEnd) -> str:
    """Return the inquiry's answer so far, after this turn."""
    # A turn that runs again may repeat a question whose reply another turn has already heard. Its
    # "I have asked" must not replace that other turn's answer.
    is_overtaken = not inquiry.replies.difference(inquiry.due).isdisjoint(end.asked)
    if is_overtaken and inquiry.words:
        return inquiry.words
    words, receipts = _RECEIPT_LINE.subn("", end.result.answer)
    if not words.strip():
        return _words_that_stand(inquiry, end.messages)
    return words.strip() if receipts else words


def _work_after(earlier: tuple[Work, ...], new: Work) -> tuple[Work, ...]:
    """Add the line about a turn's work. It replaces earlier ones about the same branch.

    Only a new verdict replaces a failed check.
    """
    if not new.line or (earlier and new.line.startswith(NO_CHANGE)):
        return earlier

    def is_replaced(old: Work) -> bool:
        return old.branch == new.branch and bool(new.verdict or old.verdict != "failed")

    return (*(old for old in earlier if old.line != NO_CHANGE and not is_replaced(old)), new)


def _verdict_of(work: tuple[Work, ...]) -> str:
    verdicts = [one.verdict for one in work if one.verdict]
    return "failed" if "failed" in verdicts else next(reversed(verdicts), "")
