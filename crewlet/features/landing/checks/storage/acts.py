"""The rows that say where work came from (`Origin`) and who has acted there (`ActLog`).

The node reads them before a merge, to find objections that the tracker's history does not show,
such as a chat message. They hold names and times but no text, so they can stay when a conversation
is erased.

Each item and each of a seat's conversations has its own `ActLog`. A task that has no conversation
counts as one.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from crewlet.agents.conversation.log_store import digest_of
from crewlet.broker.coordination.store import OWNERSHIP, Bucket
from crewlet.broker.coordination.table import StoreTable
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.machine.landing import NEVER

MAX_LOGGED_ACTS: Final = 200
"""How many acts are kept in one `ActLog`."""
MAX_ACTS_PER_AUTHOR: Final = 100
"""How many objections, and how many written refusals, an `ActLog` keeps of one person.

It is less than MAX_LOGGED_ACTS, so that one person's flood pushes out no other's.
"""
MAX_COMMANDS: Final = 10
"""How often one person's command, such as `automerge`, is kept besides its first use."""


class Origin(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Where a turn ran that has filed or changed an item, or asked a colleague.

    - `seat` and `conversation` say where it ran, and `at` is when it filed or asked.
    - `since` is when its work was ordered there. Only later messages can be objections.
    - `was_asked`: the turn itself works on a colleague's question, so it has an origin too.
    - `messages` are the ids of the turn's tasks that a sender has named, and so can cancel.
    """

    seat: str
    conversation: str
    at: datetime
    since: datetime = NEVER
    was_asked: bool = False
    messages: tuple[str, ...] = ()


class OpenTask(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A turn whose work may outlast it: it has filed an item, asked colleagues, or was suspended.

    `since` is when that work was ordered, and `channels` are the ids of its questions.
    """

    turn_id: str
    since: datetime
    channels: tuple[str, ...] = ()


class ActLog(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The stored row of an item or a conversation: its acts, the oldest first, and its open tasks.

    - `trimmed` has the time of the last lost act of each author who exceeded MAX_ACTS_PER_AUTHOR.
    - `cut_at` is set if there were more than MAX_LOGGED_ACTS. Acts up to that time are lost.
    - `at` is the time from which lineage/sweep.py counts the row's age. An ordinary message does
      not renew it, and a delayed task sets it to the task's due time.
    - `began` is when the row was made.
    - `missed_until` is set if a delayed task was sent before `began` or `cut_at`, so that acts from
      its delay may be missing. It is the due time of the last such task.
    """

    acts: tuple[Act, ...] = field(default=(), name="marks")
    tasks: tuple[OpenTask, ...] = ()
    trimmed: dict[str, datetime] = {}
    cut_at: datetime | None = None
    at: datetime = NEVER
    began: datetime = NEVER
    missed_until: datetime | None = None

    def lacks_acts_after(self, task_time: datetime) -> bool:
        """Whether acts that follow the task of that time may be missing."""
        is_cut = self.cut_at is not None and self.cut_at > task_time
        return is_cut or (self.missed_until is not None and self.missed_until >= task_time)

    def adding(self, *new: Act) -> ActLog:
        """Return the row with these acts added, within MAX_ACTS_PER_AUTHOR and MAX_LOGGED_ACTS.

        It keeps each author's last acts by time of arrival, and also by time of sending. The two
        differ for a delayed task. Otherwise old tasks that arrive now would push out what their
        author has written since.
        """
        acts = sorted({*self.acts, *new}, key=lambda one: (one.at, one.effect), reverse=True)
        sent = sorted(acts, key=lambda one: one.sent_at or one.at, reverse=True)
        wanted = {*_within_author_limits(acts), *_within_author_limits(sent)}
        # Also keep the first use of each command, since it applies to the acts before its repeats.
        wanted.update({(one.by, one.effect): one for one in acts if _is_command(one)}.values())
        kept = [one for one in acts if one in wanted]
        cut_at = kept[MAX_LOGGED_ACTS].at if len(kept) > MAX_LOGGED_ACTS else self.cut_at
        wanted.difference_update(kept[MAX_LOGGED_ACTS:])
        lost = {one.by: one.at for one in reversed(acts) if _has_text(one) and one not in wanted}
        acts = kept[:MAX_LOGGED_ACTS][::-1]
        # An author with no act left needs no entry in `trimmed`: `cut_at` is then set, and already
        # tells readers that acts are missing.
        authors = {one.by for one in acts}
        trimmed = {by: at for by, at in (self.trimmed | lost).items() if by in authors}
        return replace(self, acts=tuple(acts), trimmed=trimmed, cut_at=cut_at)

    def as_acts(self) -> tuple[Act, ...]:
        """Return the acts. For each author with lost acts, one act in front stands for those."""
        text = "(wrote more before this, which the node has not kept)"
        lost = (
            Act(effect="words", by=by, at=at, text=text, is_cut=True)
            for by, at in self.trimmed.items()
        )
        # `crewlet refuse` stores its refusal twice, and a request must quote it once.
        refusals = [one for one in self.acts if one.effect == "no" and _is_command(one)]
        repeated = set(refusals).difference({one.by: one for one in refusals}.values())
        return (*lost, *(one for one in self.acts if one not in repeated))

    def before_delayed(self, sent_at: datetime, due_at: datetime) -> ActLog:
        """Mark the acts that came during a task's delay as later than that task.

        Ada sends a task for 18:00, and writes "stop" at 17:00. Her message must count as an
        objection, although the task arrives after it. If the row does not reach back to the task's
        sending, `missed_until` is set.
        """
        acts = tuple(
            replace(one, overtaken_due_at=max(due_at, one.overtaken_due_at or due_at))
            if sent_at < (one.sent_at or one.at) and one.at <= due_at
            else one
            for one in self.acts
        )
        missed_until = self.missed_until
        if max(self.began, self.cut_at or NEVER) > sent_at:
            missed_until = max(due_at, missed_until or due_at)
        return replace(self, acts=acts, missed_until=missed_until)


def follows(act: Act, task_time: datetime) -> bool:
    """Whether the act came after the task of that time, or while that task was delayed."""
    return act.at > task_time or (
        act.overtaken_due_at is not None and act.overtaken_due_at >= task_time
    )


def _within_author_limits(acts: Iterable[Act]) -> Iterator[Act]:
    """Yield the first acts of each author and effect, up to the limit for that effect."""
    counts = Counter[tuple[str, str]]()
    for one in acts:
        counts[one.by, one.effect] += 1
        if counts[one.by, one.effect] <= (
            MAX_COMMANDS if _is_command(one) else MAX_ACTS_PER_AUTHOR
        ):
            yield one


def _is_command(act: Act) -> bool:
    """Whether the act is a bare command, such as `automerge`. "words" is a possible objection."""
    return act.effect != "words" and not _has_text(act)


def _has_text(act: Act) -> bool:
    return bool(act.event_id or act.text_key)


_BUCKET: Final = Bucket("lineage", log=OWNERSHIP)
_UNTIL: Final = "it is 30 days old and no open work descends from it"

ORIGINS: Final = StoreTable(_BUCKET, "origin.{digest}", Origin, erasure="no_text", until=_UNTIL)
"""Where items and questions came from.

The key is `key_of` a name: for an item, the id of the turn that filed it; for a question, the
conversation in which the colleague works on it.
"""

IN_CONVERSATIONS: Final = StoreTable(
    _BUCKET, "conversation.{handle}.{digest}", ActLog, erasure="no_text", until=_UNTIL
)
"""The acts in a conversation or a task, by `conversation_key`."""

ON_ITEMS: Final = StoreTable(_BUCKET, "item.{digest}", ActLog, erasure="no_text", until=_UNTIL)
"""The acts on an item, by `key_of` its id."""


def key_of(name: str) -> str:
    """Return a digest of the name, which may have characters that a key cannot have."""
    return digest_of(name.encode(errors="replace"))


def conversation_key(seat: str, conversation: str) -> str:
    return f"{seat}.{key_of(conversation)}"


def was_asked(seat: str, chain: Sequence[str]) -> bool:
    """Whether the seat's turn works on a colleague's question.

    `chain` lists the seats that have asked, the first asker first. A turn on the reply to the
    seat's own question has a chain too, but that one begins with the seat itself.
    """
    return bool(chain) and chain[0] != seat
