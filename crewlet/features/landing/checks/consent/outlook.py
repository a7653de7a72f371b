"""Tells a person whether an item's work would merge by itself, also before there is any work.

`crewlet automerge` prints this. Setting `automerge` is not always enough: if another person has
objected, for example, the node still asks before it merges.
"""

from __future__ import annotations

from msgspec.structs import replace

from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.consent_rules import what_still_asks
from crewlet.features.landing.checks.machine.row import ENDED, Item, Landing, new_landing
from crewlet.features.landing.checks.store import LandingStore
from crewlet.features.work.tracker.lookup import read_surroundings
from crewlet.features.work.tracker.results import Detail
from crewlet.framework.feature import Host


async def consent_on(host: Host, item: Detail) -> Consent:
    """Return the item's objections and `automerge`. Raises LogRefusal and StoreUnavailable."""
    return await read_consent(host, await _row_of(host, item), exact=False)


async def outlook(host: Host, item: Detail) -> str:
    """Return a line for the person who has just set `automerge`: will the work merge by itself?"""
    row = await _row_of(host, item)
    consent = await read_consent(host, row, exact=False)
    objections = sentences.words_stand(consent.words)  # a sentence, or '' if there are none
    if why := objections or consent.doubt or what_still_asks(row, consent):
        return f"automerge is set, but the node still asks you. {why}"
    return "automerge is set: its work and that of its parts merges when it passes"


async def _row_of(host: Host, item: Detail) -> Landing:
    """Return the stored state of the assignee's open branch for the item, or a blank stand-in.

    The stand-in needs a seat, because `automerge` counts only if its giver may approve that seat's
    work. It takes the first seat that merges: the assignee, else the assignee of one of the item's
    parts, else any.
    """
    rows = await LandingStore(host.store).of_item(item.id)
    if own := [row for row in rows if row.seat == item.assignee and row.state not in ENDED]:
        return own[0]
    merging = [seat for seat, spec in host.company().workspaces.items() if spec.merges]
    around = await read_surroundings(host.state_logs, item.key)
    seats = (item.assignee, *(around.part_seats if around else ()), *merging)
    seat = next((one for one in seats if one in merging), "")
    blank = new_landing("", seat, "")  # it has no repository and no branch
    return replace(blank, items=(Item(item.key, item.id),))
