"""`Act` is one thing that a person did about an agent's work. `is_later` orders two. No I/O.

An act may be a comment, a review, a chat message or a command. The order matters, because an
objection that comes after an approval voids that approval. Neither of two sources gives the whole
order:

- Positions in the tracker's log are exact. But a chat message has none, and a comment on GitHub or
  Gitea (the forge) gets one only when the node copies it, perhaps hours later.
- Every act has a time. But a forge gives only whole seconds, by its own clock.
"""

from collections import Counter
from collections.abc import Sequence
from datetime import datetime, timedelta
from typing import Final, Literal

import msgspec
from msgspec import Struct

from crewlet.agents.conversation.log_store import digest_of
from crewlet.events.bodies.tasks import Giver
from crewlet.features.approvals.grammar import ParsedComment

CLOCK_ERROR: Final = timedelta(seconds=3)
"""How far a forge's time may be off: it comes in whole seconds, over a network."""

type Effect = Literal[
    "words",  # a possible objection: any act that is not known to be harmless
    "no",
    "off",  # `automerge --off`
    "brake",  # an agent's `hold` on an item
    "stop",  # voids only an earlier approval, as the closing of a pull request does
    "yes",  # approves one commit
    "goal_yes",  # approves the parts of a goal
    "plan_yes",  # accepts a plan that has the item
    "automerge",
    "lapsed",  # an `automerge` whose item was closed
    "answer",  # approves another request, such as one for a tool call
    "courtesy",
]

HARMLESS_EFFECTS: Final[tuple[Effect, ...]] = (
    "yes",
    "goal_yes",
    "plan_yes",
    "automerge",
    "lapsed",
    "answer",
    "courtesy",
)
"""The effects that void no approval. All others do, so a newly added effect fails safe."""

type CommentEffect = Literal["yes", "no", "courtesy", "words", "answer"]
"""How a comment is handled. An `answer` goes to another request, and `words` go to the agent."""


class Act(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One act of a person, or an agent's `hold` on an item. `at` is by the node's clock."""

    effect: Effect
    by: str
    at: datetime
    text: str = ""
    """What the person wrote. If it is empty, the event `event_id` may have the text."""
    is_cut: bool = False
    """`text` is not all that the person wrote, so no request counts as showing it."""
    text_key: str = ""
    """The key under which storage/texts.py has the whole text, for a review."""
    event_id: str = ""
    operation: str = ""
    """The command that was used, such as `turn.stop`, if any."""

    # In the tracker
    position: int = 0
    """The act came with the change at this position in the tracker's log, or right after it."""
    field: str = ""
    """The item's field that it has changed, such as `comment`."""
    parsed: ParsedComment | None = msgspec.field(default=None, name="reading")
    """What a comment's text says."""
    handled_as: CommentEffect = msgspec.field(default="words", name="handled")

    # On a forge
    thread: int = 0
    """The number of the issue or pull request."""
    read_at: datetime | None = None
    review: int | None = None
    """The id of the review that it is, or is a part of."""

    # In a conversation with delayed tasks
    sent_at: datetime | None = None
    """When a delayed task was sent. Its `at` is when it was due."""
    overtaken_due_at: datetime | None = msgspec.field(default=None, name="overtook")
    """Set if the act came while a task was delayed: the time at which that task was due."""

    # Of `automerge`
    giver: Giver | None = None
    is_comment: bool = False
    """`automerge` was given as the last line of the comment at `position`."""
    lapsed_at: datetime | None = None
    """When its item was closed."""

    # Of an approval or an approving review
    commit: str = ""
    shown_act_ids: tuple[str, ...] | None = msgspec.field(default=None, name="shown")
    """The ids of the acts that its giver was shown. None stands for all earlier acts."""
    overridden_hold: str = msgspec.field(default="", name="despite")
    """The code of a hold that the approver was shown, and approved in spite of."""
    ci_waiver: str = msgspec.field(default="", name="waives")
    """The problems with CI that the approver was shown, and approved in spite of."""

    # How the act relates to one branch. lineage/reader.py sets these.
    ancestor: str = ""
    """The name of its item or conversation."""
    where: str = ""
    """A phrase for people, such as "on its goal ENG-1"."""
    goal: str = ""
    """The key of the goal on which an approval would end it, if any."""
    is_own: bool = False
    """It stands where the work is discussed: on its own item, pull request or conversation."""
    is_from_elsewhere: bool = msgspec.field(default=False, name="is_apart")
    """It was written elsewhere than on its item, as in a message that names the item."""
    is_part_of_task: bool = msgspec.field(default=False, name="is_task")
    """It came before an agent had the item, so it describes the work and objects to nothing."""
    is_plan_feedback: bool = msgspec.field(default=False, name="is_of_plan")
    """It has changed or sent back a plan that waited for its approval."""
    is_unread: bool = False
    """It still waits in the mailbox of the seat that does the work."""

    @property
    def id(self) -> str:
        """An id that stays the same across reads, also once a waiting message is stored."""
        if self.field:
            return f"{self.position}.{self.field}"
        facts = (self.effect, self.by, self.at.timestamp(), self.event_id, self.review)
        return digest_of(f"{facts!a}{self.text_key}".encode())[:16]

    @property
    def author_and_location(self) -> str:
        """Who did it and where, such as "ada on its goal ENG-1"."""
        return f"{self.by} {self.where}"

    @property
    def is_approving_review(self) -> bool:
        """Whether it is an approving review on the forge, even one that cannot allow the merge."""
        is_review = self.review is not None and not self.field
        return is_review and (self.effect == "yes" or bool(self.commit))

    @property
    def is_known_on_forge(self) -> bool:
        """Whether it was posted there, or only holds the work, which the status comment says."""
        is_bare_refusal = self.effect == "no" and not (self.field or self.event_id)
        only_holds = is_bare_refusal or self.field == "state" or self.effect in ("off", "brake")
        return bool(self.thread) or only_holds

    @property
    def is_objection(self) -> bool:
        """Whether it makes the node ask before a merge, until an approval has ended it."""
        return self.effect not in (*HARMLESS_EFFECTS, "stop")


def is_later(one: Act, other: Act) -> bool:
    """Whether `one` came after `other`. If the order is unclear, the answer is True.

    Two things that came in one act, such as a comment with `automerge`, are not later than each
    other.
    """
    if other.is_approving_review:  # it has no position
        if one.review is None or other.review is None:
            return one.at >= whole_seconds(other.at)
        # The review's own text may be a condition. The forge's ids break a tie.
        return one.review == other.review or (one.at, one.review) > (other.at, other.review)
    has_positions = bool(one.position and other.position)
    if has_positions and (one.position == other.position or not (one.thread or other.thread)):
        return one.position > other.position
    if other.thread:  # the node copies one thread after the other, so times decide first
        if whole_seconds(one.at) != whole_seconds(other.at):
            return one.at > other.at
        return not one.position or one.position > other.position
    if one.thread:
        return not _was_read_before(one, other) and one.at >= other.at - CLOCK_ERROR
    return one.at > other.at or (one.at == other.at and other.effect == "yes")


def _was_read_before(post: Act, other: Act) -> bool:
    """Whether the node had this post of a forge at the time of `other`."""
    if post.position and other.position:
        return post.position < other.position
    return post.read_at is not None and post.read_at < other.at


def could_commenter_see(one: Act, comment: Act) -> bool:
    """Whether the author of `comment` could read all of `one`, an act on the same item.

    The tracker may have only a part of a post from the forge, or have got it after the comment. A
    person who comments on the forge can still read all of it there, but nothing that was written in
    the tracker.
    """
    is_late = bool(one.thread) and comment.review is None and not _was_read_before(one, comment)
    is_whole = not (one.is_cut or is_late) or bool(one.thread and comment.thread)
    is_there = not one.is_from_elsewhere and (one.is_known_on_forge or not comment.thread)
    return one.by == comment.by or (is_whole and is_there)


def sorted_by_time(acts: Sequence[Act]) -> tuple[Act, ...]:
    """Sort by time. Within one second, approving reviews come first."""

    def rank(one: Act) -> tuple[datetime, bool, datetime, int]:
        return whole_seconds(one.at), not one.is_approving_review, one.at, one.position

    return tuple(sorted(acts, key=rank))


def latest_per_author(acts: Sequence[Act], most: int) -> tuple[Act, ...]:
    """Choose at most `most` of the acts, and return them in their order.

    It takes the latest act of each author in each location, then the one before that, and so on.
    Otherwise one person's many comments would hide the single comment of another.
    """
    counts = Counter[str]()
    ranks = {}
    for index, one in reversed([*enumerate(acts)]):
        counts[one.author_and_location] += 1
        ranks[index] = counts[one.author_and_location]
    return tuple(acts[index] for index in sorted(sorted(ranks, key=ranks.__getitem__)[:most]))


def digest_of_acts(acts: Sequence[Act]) -> str:
    """Return a digest of the acts' ids, leaving out those whose text is incomplete.

    An approver sends this digest back to show that they have read these acts.
    """
    return digest_of(" ".join(sorted(one.id for one in acts if not one.is_cut)).encode())[:16]


def whole_seconds(moment: datetime) -> datetime:
    """Cut a time to whole seconds, as the forges give theirs."""
    return moment.replace(microsecond=0)
