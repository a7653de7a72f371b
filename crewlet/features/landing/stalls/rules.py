"""Decides what an open item waits for, and whether a reminder is due. No I/O.

Waking an agent again and again would cost more than the stall. So the agent is reminded once, and
then a person is asked. The item's state is never changed.
"""

from collections.abc import Iterator, Mapping, Sequence, Set
from datetime import datetime, timedelta
from functools import partial
from typing import Final

from msgspec import Struct

from crewlet.common.display_names import word
from crewlet.company import Company
from crewlet.features.landing.stalls.seats import SeatState
from crewlet.features.work.tracker.reads.progress import OpenItem
from crewlet.framework.domains.seats import is_agent, is_agent_or_program
from crewlet.inbound.disabled import whom_to_ask
from crewlet.sources.native import TRACKER

BUSY: Final = ("working", "slot", "retry")
"""The states of a seat that gets to its messages by itself."""


class Wait(Struct, frozen=True):
    """What an item waits for. `code` is for programs, and `text` is shown after the item's key."""

    code: str
    text: str


STALLED: Final = Wait("stalled", "nothing will move it")

_PLANS: Final = {
    "drafting": "waits for the plan of {}",
    "proposed": "waits for a yes to the plan of {}",
    "refused": "the plan of {0} was refused; a comment on {0} asks for another",
    "dropped": "waits for the plan of {}, which was dropped; drop it too, or `--clear plan`",
}

NOTIFICATION_DELAY: Final = timedelta(seconds=3)
"""For this long after a change, its notification may still be on the way to a seat's mailbox."""


class Facts(Struct, frozen=True, kw_only=True):
    """What is known beyond the items themselves.

    - `reminded_from`: an item that last changed before this time gets no reminder.
    - `with_mail` are the seats that have messages waiting.
    - `pending` has the wait for each conversation with an open run, question, dead letter or merge.
    - `merging` has the seat for each item whose merge is requested or under way.
    - `mergeable` has the commit that `crewlet approve` would merge, by item and seat.
    """

    company: Company
    now: datetime
    reminded_from: datetime
    seats: Mapping[str, SeatState]
    with_mail: Set[str]
    pending: Mapping[str, Wait]
    merging: Mapping[str, str] = {}
    mergeable: Mapping[tuple[str, str], str] = {}
    disabled: Set[str] = frozenset()


class Reminder(Struct, frozen=True):
    """A comment that is due on the item `open_item`.

    The first reminder wakes its assignee, and has an empty `ask`. The second asks that person.
    Reminders are counted from the time `counted_from`, the last act of a person or change of
    assignee.
    """

    open_item: OpenItem
    counted_from: datetime
    ask: str = ""


def wait_of(open_item: OpenItem, facts: Facts) -> Wait:
    """Return the main thing that the item waits for, or STALLED if nothing will move it."""
    return next(_waits(open_item, facts), STALLED)


def shown_wait(open_item: OpenItem, facts: Facts) -> Wait:
    """Like `wait_of`, but an item that has just changed is not yet called stalled."""
    wait = wait_of(open_item, facts)
    is_settling = wait == STALLED and facts.now - open_item.active < NOTIFICATION_DELAY
    return Wait("queued", "has just changed") if is_settling else wait


def _waits(open_item: OpenItem, facts: Facts) -> Iterator[Wait]:
    """Yield what may move the item, the most telling first."""
    item = open_item.item
    conversation = f"{TRACKER}:{item.key}"
    seat = facts.seats.get(item.assignee or "")
    asked = [facts.seats.get(question.ask) for question in item.questions]
    for worker in (seat, *asked):
        if worker is not None and conversation in worker.conversations:
            yield Wait("working", f"{worker.handle} is working on it")
    if conversation in facts.pending:
        yield facts.pending[conversation]
    if item.questions:
        yield Wait("question", f"waits for an answer from {item.questions[0].ask}")
    if item.state == "review":
        yield Wait("review", "waits for a review")
    is_drafting = item.plan and (item.plan.of, item.plan.state) == (item.key, "drafting")
    if item.plan and (item.plan.waits or item.plan.state == "proposed") and not is_drafting:
        yield Wait("plan", _PLANS[item.plan.state].format(item.plan.of or "its goal"))
    # While an agent must write a plan, the parts wait for that agent, and not it for them.
    if blockers := [x for x in item.waits_for if not (is_drafting and x in open_item.parts)]:
        yield Wait("blocked", f"waits for {', '.join(blockers)}")
    if open_item.parts and not is_drafting:
        yield Wait("parts", f"waits for its parts: {', '.join(open_item.parts)}")
    if open_item.stopped is not None and open_item.stopped >= _counted_from(
        open_item, facts.company
    ):
        yield Wait("stopped", "a person stopped it; a comment resumes it")
    if item.assignee is None:
        yield Wait("unassigned", "has no assignee")
    elif facts.company.seat(item.assignee) is None:
        yield Wait("unassigned", f"its assignee {item.assignee} has left the company")
    elif seat is None:
        yield Wait("person", f"waits for {item.assignee}")
    elif seat.state not in ("idle", *BUSY):
        yield Wait("held", f"waits for {seat.handle} ({word('state', seat.state)})")
    elif seat.state in BUSY or seat.handle in facts.with_mail:
        yield Wait("queued", f"{seat.handle} has other work first")


def reminders_due(items: Sequence[OpenItem], facts: Facts) -> list[Reminder]:
    """Return the due reminders: at most one for each seat, so a backlog does not flood it."""
    found: dict[str, Reminder] = {}
    for open_item in items:
        if is_overdue(open_item, facts) and (
            reminder := next_reminder(open_item, facts.company, facts.disabled)
        ):
            found.setdefault(open_item.item.assignee or "", reminder)
    return list(found.values())


def is_overdue(open_item: OpenItem, facts: Facts) -> bool:
    """Whether the item is of a kind that gets reminders, and has been stalled for long enough."""
    is_quiet = may_stall(open_item, facts.company, facts.now)
    return (
        is_quiet
        and open_item.changed >= facts.reminded_from
        and wait_of(open_item, facts) == STALLED
    )


def may_stall(open_item: OpenItem, company: Company, now: datetime) -> bool:
    """Whether the item's assignee is a model, and the item has been quiet for `stalled_after_s`.

    A Python or command handler gets no reminder, because it would not expect such a comment.
    """
    if not is_agent_or_program(company, open_item.item.assignee or ""):
        return False
    return 0 < company.approvals.stalled_after_s <= (now - open_item.active).total_seconds()


def next_reminder(
    open_item: OpenItem, company: Company, disabled: Set[str] = frozenset()
) -> Reminder | None:
    """Return the next step: first remind the agent, then ask a person.

    Return None once both are done, or if there is no person to ask.
    """
    start = _counted_from(open_item, company)
    made = sum(at > start for at in open_item.reminders)
    approvers = whom_to_ask(company.approvers_of(open_item.item.assignee or ""), disabled)
    if made == 0:
        return Reminder(open_item, start)
    return Reminder(open_item, start, approvers[0]) if made == 1 and approvers else None


def _counted_from(open_item: OpenItem, company: Company) -> datetime:
    """Return the time of the last act of a person, or of the last change of assignee."""
    is_agents_name = partial(is_agent, company)
    by_people = (act.at for act in open_item.last_acts if act.is_by_person(is_agents_name))
    return max([open_item.assigned, *by_people])
