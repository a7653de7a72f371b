"""Explain to an operator why a notification woke no seat."""

from collections.abc import Iterator

from msgspec import structs

from crewlet.company import Company
from crewlet.inbound.recipients import matches, seat_of
from crewlet.sources import Notification


def why_not_woken(notification: Notification, company: Company) -> Iterator[str]:
    """Yield a sentence for each way in which the notification could have woken a seat.

    Each says why it did not: for the sender, the addressed users, the followers and the routes.
    """
    event = f"{notification.source}/{notification.event_type}"
    if sender := seat_of(notification, company, notification.sender):
        yield f"{sender.handle} is the sender, and a seat is never woken by its own act"
    if not notification.addressed:
        yield "the event addresses no other user"
    if notification.verdict == "follow":
        yield f"no other agent follows {notification.conversation_identity}"
    elif notification.verdict == "nothing":
        yield "this type of event wakes no followers"
    kind = notification.source, notification.event_type
    routes = [route for route in company.routes if route.covers(*kind)]
    if not routes:
        yield f"no route matches; add one under `routes`: {{event: {event}, to: HANDLE}}"
    for route in routes:
        for key, wanted in route.where.items():
            if not matches(structs.replace(route, where={key: wanted}), notification):
                yield f"the route to {route.to} on line {route.line} needs `{key}: {wanted}`"
