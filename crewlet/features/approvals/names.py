"""Finds the names by which a comment addresses an agent or the node, and no person. No I/O."""

from __future__ import annotations

from msgspec.structs import astuple

from crewlet.company import Company, Seat
from crewlet.sources.native import NODE


def own_names(company: Company, handle: str, *logins: str) -> set[str]:
    """`logins` are the node's accounts. One that a person shares addresses that person."""
    names = {NODE, *(one.casefold().removesuffix("[bot]") for one in logins)}
    if seat := company.seat(handle):
        names |= _names_of(seat)
    return names.difference(*(_names_of(one) for one in company.seats if not one.is_agent))


def _names_of(seat: Seat) -> set[str]:
    return {str(name).casefold() for name in (seat.handle, *astuple(seat.contact))}
