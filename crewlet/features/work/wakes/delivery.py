"""Turns a change of an item or a page into a delivery for the router, like a webhook. No I/O.

The router then wakes the seats that the change concerns.
"""

from collections.abc import Mapping, Sequence, Set

from crewlet.company import Company
from crewlet.framework.domains.seats import NAMESAKE, is_agent_or_program
from crewlet.inbound.disabled import whom_to_ask
from crewlet.sources.native import (
    ASK_PERSON,
    BY_MACHINE,
    COPIED,
    FILED_IN_A_ROW,
    NAMESAKE_OF,
    OUTSIDERS_SEAT,
    TRACKER,
    UNBLOCKED,
    UNCLAIMED,
    Change,
    Delivery,
)
from crewlet.storage.statelog.domain import Wake
from crewlet.storage.statelog.envelope import OPERATOR, SEAT, Author
from crewlet.storage.statelog.position import Position


def delivery_of(
    source: str, position: Position, by: Author, wakes: Sequence[Wake], company: Company
) -> Delivery:
    """Build the delivery for the record at `position`, with one change for each of its wakes.

    A page from a turn with limited tools wakes no seat, which would not have those limits.
    """
    if by.limited and source != TRACKER:
        wakes = ()
    changes = tuple(
        Change(
            conversation=wake.conversation,
            event_type=wake.event_type,
            subject=wake.subject,
            text=wake.text,
            to=_without_author(wake.to, by) or _lead(source, wake, company),
            progress=wake.progress,
            metadata=_metadata(wake, by, company),
        )
        for wake in wakes
    )
    sender = by.seat or f"{by.role}:{by.name.removeprefix(NAMESAKE)}"
    return Delivery(
        position=str(position),
        sender=sender,
        role=by.role,
        changes=changes,
        is_question=by.name == ASK_PERSON,
    )


def concerns_a_seat(source: str, delivery: Delivery, company: Company) -> bool:
    """Whether the delivery could wake a seat: it names one, or a route covers its event type."""
    return any(
        change.to or any(route.covers(source, change.event_type) for route in company.routes)
        for change in delivery.changes
    )


def _metadata(wake: Wake, by: Author, company: Company) -> Mapping[str, str | tuple[str, ...]]:
    """Return the wake's metadata, with what the router must know about the author.

    `said` is removed for a guest, and for an assistant that acts for a person. Only a comment with
    `said` can answer a request to a person.
    """
    is_no_person = by.guest or by.assistant or by.machine
    metadata = {**wake.metadata, BY_MACHINE: "yes"} if is_no_person else wake.metadata
    metadata = {**metadata, COPIED: "yes"} if by.copied else metadata
    name = by.name.removeprefix(NAMESAKE)
    # The prefix NAMESAKE marks an author whose name is also the handle of another's seat.
    if by.seat and name != by.name and is_agent_or_program(company, name):
        metadata = {**metadata, NAMESAKE_OF: name}
    if by.role == SEAT and wake.event_type == "item.created":
        metadata = {**metadata, FILED_IN_A_ROW: str(by.filed_in_a_row + 1)}
    if by.guest or (by.assistant and by.seat):
        return {name: value for name, value in metadata.items() if name != "said"}
    seat = by.seat or str(wake.metadata.get("assignee", ""))  # the node writes without a seat
    return {**metadata, OUTSIDERS_SEAT: seat} if by.outsider else metadata


def _without_author(to: Mapping[str, str], by: Author) -> Mapping[str, str]:
    """Return `to` without the agent that has made the change itself, with an operator's token.

    Such a token has the agent's name, but no seat. The stored wakes of pages leave an author out
    only by its seat. That cannot be corrected there, because all releases must store the same rows.
    """
    if by.role != OPERATOR or to.get(by.name) in (None, UNBLOCKED):
        return to
    return {handle: reason for handle, reason in to.items() if handle != by.name}


def _lead(source: str, wake: Wake, company: Company) -> Mapping[str, str]:
    """Return the lead of the project or space as the recipient, if the wake asks for it."""
    area = (company.projects if source == TRACKER else company.spaces).get(wake.lead_of)
    return {area.lead: UNCLAIMED} if area is not None and area.lead else {}


def taker_of(company: Company, project: str, disabled: Set[str] = frozenset()) -> str:
    """Return the seat that should take an item without an assignee, or ''.

    That is the project's lead if it has one. Otherwise it is the project's only top agent, or else
    a person who approves for the agents. A seat whose handler has no model is never chosen, because
    its code was not written for such a wake.
    """
    if (area := company.projects.get(project)) is None:
        return ""
    if area.lead:
        return area.lead if is_agent_or_program(company, area.lead) else ""
    agents = {seat.handle: seat for seat in company.agents()}
    members = [one for one in agents if not area.unit_path or company.project_of(one) == project]
    inside = set(members)
    # A top agent has no manager in the project. If some of them manage others, only those count.
    tops = [one for one in members if inside.isdisjoint(company.managers_of(one))]
    tops = [one for one in tops if inside.intersection(agents[one].manages)] or tops
    if len(tops) == 1 and is_agent_or_program(company, tops[0]):
        return tops[0]
    models = (one for one in (*tops, *agents) if is_agent_or_program(company, one))
    people = (whom_to_ask(company.approvers_of(one), disabled) for one in models)
    return next((some[0] for some in people if some), "")
