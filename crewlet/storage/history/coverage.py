"""Decides whether an answer is complete, and says what each node did not contribute."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from fnmatch import fnmatchcase
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from crewlet.events import types
from crewlet.storage.event_store.rows import micros, moment
from crewlet.storage.history.answers import Coverage, NodeCoverage
from crewlet.storage.history.wire import Question, Reply

UNRETAINED: Final = (types.TASK_ASSIGNED, types.EXTERNAL_NOTIFICATION, types.TURN_COMPLETED)
"""Recorded types that go only to mailboxes, so the broker does not retain them."""


class Member(Struct, frozen=True):
    """A node of the fleet. One that has left published nothing after `left`, in microseconds."""

    id: str
    left: int | None = None


class Missing(Struct, frozen=True):
    """Why a node's part of an answer was missing.

    For a node that has left, `ends` is when its last events expire, so that no answer misses them.
    """

    node: str
    error: str
    ends: datetime | None = None


def needs_unretained(question: Question) -> bool:
    """Whether the answer can hold events of the types in UNRETAINED.

    A node refills the gaps in its record from the events that the broker retains. For such an
    answer, even a refilled gap may lack events.
    """
    wanted = question.filter
    # Three reads depend on their filter. `events` and `trace` may find an event of any type.
    if question.name not in ("rows", "details", "counts"):
        return question.name in ("events", "trace")
    return not (wanted.feed_only or wanted.failed) and any(
        fnmatchcase(name, wanted.type or "*") and wanted.category in ("", types.category(name))
        for name in UNRETAINED
    )


def without_refilled_gaps(reply: Reply) -> Reply:
    return replace(reply, gaps=tuple(gap for gap in reply.gaps if gap.refill != "done"))


def coverage_of(
    members: Sequence[Member], replies: Mapping[str, Reply], since: int, until: int
) -> Coverage:
    """Return the coverage of an answer about the events from `since` to `until`.

    A node that left before `since` has none of them and is not listed."""
    nodes = []
    for member in sorted(members, key=lambda member: member.id):
        reply = replies.get(member.id)
        if reply is not None and not reply.code:
            nodes.append(_answered(member.id, reply, since, until))
        elif reply is not None and member.left is None:
            nodes.append(
                NodeCoverage(id=member.id, answered=False, code=reply.code, error=reply.error)
            )
        elif member.left is not None and member.left >= since:
            error = f"it has left the fleet; its events until {_time_text(member.left)} are missing"
            nodes.append(NodeCoverage(id=member.id, answered=False, code="gone", error=error))
    return Coverage(nodes=tuple(nodes), complete=not any(node.code for node in nodes))


def _answered(id: str, reply: Reply, since: int, until: int) -> NodeCoverage:
    gaps = [gap for gap in reply.gaps if micros(gap.until) >= since and micros(gap.since) <= until]
    if gaps:
        last = gaps[-1]
        period = f"from {_time_text(micros(last.since))} to {_time_text(micros(last.until))}"
        more = f", and in {len(gaps) - 1} more periods" if len(gaps) > 1 else ""
        error = f"its record may lack events {period} ({last.reason}){more}"
        return NodeCoverage(id=id, answered=True, code="gaps", error=error)
    if reply.sums and reply.omitted:
        error = f"it added its {reply.omitted:,} smallest groups to (other); the totals are exact"
        return NodeCoverage(id=id, answered=True, code="cut", error=error)
    return NodeCoverage(id=id, answered=True)


def _time_text(microseconds: int) -> str:
    return f"{moment(microseconds):%Y-%m-%d %H:%M:%S} UTC"
