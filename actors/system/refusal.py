"""The Thespian features that this system base refuses, with the reasons."""

from typing import Final, NoReturn

from thespian.actors import ActorSystemException

REASONS: Final = {
    "sourced loading": "it runs code that arrives in a message",
    "conventions": "systems find one another through the fleet's leases",
    "remote systems": "an actor's address does not leave its process",
}


class Refused(ActorSystemException):
    """This base deliberately does not support the Thespian feature. Nothing was changed."""


def refuse(what: str) -> NoReturn:
    """Raise `Refused` with its reason."""
    raise Refused(f"{what}: not on the asyncio base ({REASONS[what]})")
