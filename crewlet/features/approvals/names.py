"""Finds the names by which a comment addresses an agent or the node, and no person. No I/O.

A command may mention these names and still count. One that mentions a person may be meant for them.
"""

from __future__ import annotations

from collections.abc import Set

from msgspec.structs import astuple

from crewlet.company import Company, Seat
from crewlet.events import Event
from crewlet.features.approvals.grammar import names_in
from crewlet.inbound.recipients import seat_of
from crewlet.sources import Notification
from crewlet.sources.chats import CHATS
from crewlet.sources.mattermost import posts as mattermost_posts
from crewlet.sources.native import NODE
from crewlet.sources.quoting import ATTACHED_PART


def own_names(company: Company, handle: str, *logins: str) -> set[str]:
    """`logins` are the node's accounts. One that a person shares addresses that person."""
    names = {NODE, *(one.casefold().removesuffix("[bot]") for one in logins)}
    if seat := company.seat(handle):
        names |= _names_of(seat)
    return names.difference(*(_names_of(one) for one in company.seats if not one.is_agent))


def own_names_in(event: Event, said: str, company: Company, handle: str) -> set[str]:
    """Add the one name by which a message addresses the seat, which the company file may lack.

    A direct message addresses the seat without a name, so its mention may be another account."""
    said = ATTACHED_PART.sub("", said)
    mentioned = names_in(said)
    if len(mentioned) != 1 or event.value("why", str, "") != "addressed":
        return own_names(company, handle)
    if found := event.value("notification", Notification, None):
        seat = company.seat(handle)
        others = [one for one in found.addressed if seat_of(found, company, one) != seat]
        # If the text has names where `addressed` has ids, any other may be the one named.
        by_name = found.source in CHATS and CHATS[found.source].mentions_by_name
        if by_name and (others or not mattermost_posts.mentioned(said)):
            return own_names(company, handle)
        mentioned -= {one.casefold() for one in others}
    return own_names(company, handle, *mentioned)


def hides_other_mention(event: Event, names: Set[str]) -> bool:
    """Whether the message mentions a person outside `names`. Plane's plain text omits mentions."""
    found = event.value("notification", Notification, None)
    if found is None or found.source != "plane":
        return False
    return any(one.casefold() not in names for one in found.addressed)


def _names_of(seat: Seat) -> set[str]:
    return {str(name).casefold() for name in (seat.handle, *astuple(seat.contact))}
