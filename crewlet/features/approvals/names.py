"""Finds the names in a comment that address an agent or the node, and not a person. No I/O.

`@dev crewlet approve` is a command if `dev` is the agent. `@ann crewlet approve` is not, because
the writer may only be telling Ann what to type.
"""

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
    """Return the names of the node and of the seat `handle`, in lower case.

    `logins` are further accounts of theirs. A name that a human seat also has is left out.
    """
    names = {NODE, *(one.casefold().removesuffix("[bot]") for one in logins)}
    if seat := company.seat(handle):
        names |= _names_of(seat)
    return names.difference(*(_names_of(one) for one in company.seats if not one.is_agent))


def own_names_in(event: Event, said: str, company: Company, handle: str) -> set[str]:
    """Return `own_names`, and the name by which this message addresses the seat.

    The company file may lack the seat's account name at a vendor. If the event is addressed to the
    seat and `said` has exactly one mention, that mention is taken for the name. This does not hold
    for a direct message: it needs no mention, so one in it may be of another account.
    """
    said = ATTACHED_PART.sub("", said)
    mentioned = names_in(said)
    if len(mentioned) != 1 or event.value("why", str, "") != "addressed":
        return own_names(company, handle)
    if notification := event.value("notification", Notification, None):
        seat = company.seat(handle)
        others = [
            one for one in notification.addressed if seat_of(notification, company, one) != seat
        ]
        # Some chats have names in the text, but ids in `addressed`. If another account is addressed
        # too, we cannot tell whose name the mention is.
        by_name = notification.source in CHATS and CHATS[notification.source].mentions_by_name
        if by_name and (others or not mattermost_posts.mentioned(said)):
            return own_names(company, handle)
        mentioned -= {one.casefold() for one in others}
    return own_names(company, handle, *mentioned)


def hides_other_mention(event: Event, names: Set[str]) -> bool:
    """Whether a message from Plane mentions an account outside `names`.

    Plane's plain text omits mentions, so they cannot be found in the comment itself.
    """
    notification = event.value("notification", Notification, None)
    if notification is None or notification.source != "plane":
        return False
    return any(one.casefold() not in names for one in notification.addressed)


def _names_of(seat: Seat) -> set[str]:
    return {str(name).casefold() for name in (seat.handle, *astuple(seat.contact))}
