"""Pure rules that decide what a sweep does with a channel.

A channel is one question from a seat to a colleague, with its answer. The periodic sweep finishes,
expires or deletes it.
"""

from datetime import datetime, timedelta
from typing import Final, Literal

from msgspec import Struct

from crewlet.features.delegation.a2a.channel import Channel

IDLE: Final = timedelta(hours=1)
"""A channel expires after this long without activity: twice the longest a turn can run."""

IDLE_WHILE_QUEUED: Final = timedelta(hours=24)
"""The limit in place of IDLE while the question still waits in a busy colleague's mailbox."""

KEPT: Final = timedelta(days=7)
"""The default time for which a closed channel is kept, to refuse a late reply with the reason."""

LATE_ANSWER_S: Final = 20.0
"""After this long, an undelivered answer is checked. A turn normally sends it in 1 to 2 s."""

MAX_LATE_CHECKS: Final = 6
"""Checks of a late answer before it is left to the sweep. A turn has 30 s to complete."""

SWEEP_S: Final = 900.0
"""The time between sweeps, and so the longest delay in closing a channel."""

MISSING_SEAT_GRACE: Final = timedelta(seconds=SWEEP_S)
"""How old a question must be before a missing target seat ends it. A node that is behind the
active revision catches up much sooner."""


class Facts(Struct, frozen=True):
    """What a sweep knows about a question, and about the seat that was asked (its target).

    - `completed` means that the turn that answered is recorded as complete.
    - `dead` says why the question, or a reply that its answer waits for, became a dead letter.
    - `gone` means that the target has left the company.
    - `worked_until` is when the target last had a long run, or an open question of its own, for
      this channel.
    - `is_queued` means that the target is not paused, and that its mailbox has a message that the
      answer needs.
    """

    now: datetime
    completed: bool = False
    dead: str | None = None
    gone: bool = False
    worked_until: datetime | None = None
    is_queued: bool = False

    def quiet(self, channel: Channel) -> timedelta:
        """The time since the last activity on the channel or in its long run."""
        since = channel.quiet_since
        return self.now - (since if self.worked_until is None else max(since, self.worked_until))


class GiveUp(Struct, frozen=True):
    """Tell the asker that no answer will come, and why."""

    why: str


type Due = Literal["nothing", "deliver", "announce", "forget"] | GiveUp


def due(channel: Channel, facts: Facts, kept: timedelta = KEPT) -> Due:
    """Decide what to do with the channel now.

    - `deliver`: send the stored answer to the asker.
    - `announce`: publish that the channel has closed.
    - `forget`: delete it, because it has been closed for `kept`.
    - `GiveUp`: stop waiting for an answer.
    """
    if channel.closed_at is not None:
        if facts.now - channel.closed_at >= kept:
            return "forget"
        return "nothing" if channel.announced else "announce"
    if channel.state == "answered" and (channel.given_up or facts.completed):
        return "deliver"
    why = _give_up_reason(channel, facts)
    return GiveUp(f"{why} Asked on channel {channel.id}.") if why else "nothing"


def _give_up_reason(channel: Channel, facts: Facts) -> str:
    """Why no answer will come, as a sentence for the asker; empty if one may still come."""
    target = channel.target
    if facts.dead is not None:
        return f"{target} could not work the question, and it became a dead letter: {facts.dead}."
    # A removed seat's runs and questions stay open, but it has no turn left to answer in.
    if facts.gone and facts.now - channel.quiet_since >= MISSING_SEAT_GRACE:
        return f"{target} is no seat of this company any more."
    limit, duration = (IDLE_WHILE_QUEUED, "a day") if facts.is_queued else (IDLE, "an hour")
    if facts.quiet(channel) >= limit:
        return (
            f"{target} has not answered for {duration}, and its answer is not waited for any more."
        )
    return ""
