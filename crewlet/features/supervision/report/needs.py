"""Decides what needs a person, for `crewlet todo`, the inbox and the report. No I/O.

Each `of_*` function makes the rows (`Need`) for one source: requests, items, seats or alarms.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

import msgspec
from msgspec.structs import asdict, replace

from crewlet.common.display_names import word
from crewlet.common.wording import argument
from crewlet.company import Company
from crewlet.features.landing.stalls import questions, rules
from crewlet.features.monitoring.alarms import Alarm
from crewlet.features.supervision.report.results import Need
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.reads.progress import OpenItem
from crewlet.framework.todo import Todo, command_of
from crewlet.sources.native import TRACKER

_COMMAND_FOR_STATE: Final = {
    "setup": "crewlet why {}",
    "provider": "crewlet why {}",
    "budget": "crewlet why {}",
    "no_handler": "crewlet why {}",
    "held": "crewlet why {}",
    "paused": "crewlet seat resume {}",
    "quiesced": "crewlet seat unquiesce {}",
    "detached": "crewlet seat attach {}",
}
"""The states of a seat that a person may have to end, each with the command to suggest.

Any other state ends by itself, or raises an alarm.
"""


def conversation_of(open_item: OpenItem) -> str:
    return f"{TRACKER}:{open_item.item.key}"


def of_request(row: Todo, items: Mapping[str, OpenItem]) -> Need:
    """Turn an open request into a row, with its item. `items` maps conversations to items."""
    open_item = items.get(row.conversation)
    item = None if open_item is None else msgspec.to_builtins(open_item.item)
    return Need(**asdict(row), command=command_of(row.kind, row.id), item=item)


def of_item(
    open_item: OpenItem,
    people: Collection[str],
    facts: rules.Facts | None,
    company: Company | None = None,
) -> Need | None:
    """Return the first thing that the item needs of a person, or None.

    In order: an answer from one of `people`, a review, work that is assigned to one of them, an
    assignee, or attention because it has stalled.
    """
    item = open_item.item
    row = Need(
        kind="review",
        id=item.key,
        handle=item.assignee or "",
        conversation=conversation_of(open_item),
        since=open_item.changed,
        text=item.title,
        command=f"crewlet work show {argument(item.key)}",
        item=msgspec.to_builtins(item),
    )
    is_open = item.state in OPEN_STATES
    for asked in questions.for_people(open_item, company) if company else item.questions:
        if asked.ask in people:
            text, options = open_item.questions[asked.comment]
            return replace(
                row,
                kind="asked",
                people=(asked.ask,),
                question=text,
                comment=asked.comment,
                options=options,
                commit=_commit_to_merge(open_item, facts),
                command=command_of("question", item.key),
            )
    if item.plan and item.plan.waits and item.plan.of != item.key:  # the plan has its own row
        fix = rules.wait_of(open_item, facts).text if facts else ""
        return replace(row, kind="stalled", fix=fix) if item.plan.state == "dropped" else None
    if item.state == "review":
        return row if facts is None else _in_review(row, facts)
    if is_open and item.assignee in people:
        return replace(row, kind="assigned", people=(item.assignee,))
    # An item without an assignee needs none yet while it waits for a blocker or for open parts.
    if is_open and not (item.assignee or item.waits_for or open_item.parts):
        if facts is not None and _is_being_taken(open_item, facts):
            return None
        return replace(
            row, kind="unassigned", command=f"crewlet work set {argument(item.key)} -a HANDLE"
        )
    if facts is not None and is_open and _is_abandoned(open_item, facts):
        return replace(row, kind="stalled", fix=rules.wait_of(open_item, facts).text)
    return None


def _commit_to_merge(open_item: OpenItem, facts: rules.Facts | None) -> str:
    """Return the commit that an approval on this item would merge, or '' if it merges none."""
    if facts is None or not questions.has_only_reminders(open_item):
        return ""
    return facts.mergeable.get((open_item.item.key, open_item.item.assignee or ""), "")


def _in_review(row: Need, facts: rules.Facts) -> Need | None:
    """Return the row of an item in review.

    Return None while the node is still merging, checking or holding its work. If its pull request
    waits for a review, the row says what that needs.
    """
    wait = facts.pending.get(row.conversation)
    if row.id in facts.merging or (wait and wait.code in ("unread", "check", "held")):
        return None
    return replace(row, fix=wait.text) if wait and wait.code == "review" else row


def _is_being_taken(open_item: OpenItem, facts: rules.Facts) -> bool:
    """Whether an agent is deciding about a free item, as the lead does with a new goal."""
    return any(conversation_of(open_item) in seat.conversations for seat in facts.seats.values())


def _is_abandoned(open_item: OpenItem, facts: rules.Facts) -> bool:
    """Whether the item's assignee has left, or the item is overdue and gets no further reminder."""
    if (assignee := open_item.item.assignee) and facts.company.seat(assignee) is None:
        return True
    return rules.is_overdue(open_item, facts) and not rules.next_reminder(open_item, facts.company)


def of_seats(facts: rules.Facts) -> Iterator[Need]:
    """Yield a row for each seat that is stopped in a way that a person may have to end."""
    for seat in facts.seats.values():
        if seat.state in _COMMAND_FOR_STATE:
            yield Need(
                kind="held",
                id=seat.handle,
                handle=seat.handle,
                conversation="",
                since=seat.since or facts.now,
                text=": ".join(filter(None, (word("cause", seat.state), seat.reason))),
                command=_COMMAND_FOR_STATE[seat.state].format(seat.handle),
                code=seat.state,
                fix=seat.fix,
            )


def is_about_to_end(alarm: Alarm, facts: rules.Facts) -> bool:
    """Whether the alarm is about to end, because all its seats work again.

    The alarm of a hold stays until those turns have ended, but needs no person any more.
    """
    seats = [facts.seats.get(handle) for handle in alarm.seats]
    return bool(seats) and all(seat is not None and seat.state == "working" for seat in seats)


def of_alarm(alarm: Alarm, others: Collection[Need]) -> Need | None:
    """Turn an alarm into a row. Return None if other rows show its held seats or dead letters."""
    held = {(f"held_by_{row.code}", row.handle) for row in others if row.kind == "held"}
    if any((alarm.code, seat) in held for seat in alarm.seats):
        return None
    if alarm.code == "dead_letters":
        return None
    return Need(
        kind="alarm",
        id=alarm.code,
        handle=alarm.seat,
        conversation="",
        since=alarm.since,
        text=alarm.text,
        command="crewlet alarms",
        code=alarm.code,
        fix=alarm.fix,
        remedies=alarm.remedies,
    )
