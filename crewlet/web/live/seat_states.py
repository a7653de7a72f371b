"""Turns the state text of `crewlet seats` into a code of `crewlet why` and the way out.

The text is the input because it is all that the owner of a seat reports, in any version.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Final

from msgspec.structs import replace

from crewlet.remedies import remedies_in
from crewlet.web.live.frames import LiveSeat
from crewlet.wording import RAISE_THE_BUDGET, argument

HELD: Final[Mapping[str, tuple[str, str]]] = {
    "stuck": ("its handler does not end", "crewlet drain --on {node}"),
    "paused": ("a person paused it", "crewlet seat resume {handle}"),
    "provider": ("its provider is unavailable", "crewlet seat release {handle} provider"),
    "setup": ("it is misconfigured", "crewlet seat release {handle} setup"),
    "budget": ("its budget is used up", "crewlet spend --seat {handle}"),
    "run": ("a long run holds it", "crewlet run ls {handle}"),
    "no_handler": ("it has no handler; add one to the company file", "crewlet apply"),
    "unconfirmed": ("its node cannot confirm its session", "crewlet node ls"),
    "held": ("an operator holds it", "crewlet seat release {handle} {hold}"),
    "quiesced": ("it is quiesced", "crewlet seat unquiesce {handle}"),
    "deferred": ("its handler deferred the work; it resumes by itself", "crewlet why {handle}"),
    "draining": ("its node is draining, or hands it to another node", "crewlet why {handle}"),
    "detached": ("its mailbox is detached", "crewlet seat attach {handle}"),
    "silent": ("its node did not answer", "crewlet node ls"),
    "not_here": ("its node has the lease and has not started it yet", "crewlet why {handle}"),
    "no_owner": ("no node works it", "crewlet node ls"),
    "unplaceable": ("no node may work it", "crewlet why {handle}"),
}
"""The states that hold a seat, each with its description and the command that helps."""

_NAMED_HOLDS: Final = ("paused", "provider", "setup", "budget", "run", "no handler", "unconfirmed")
_OUTAGES: Final = ("provider", "setup", "budget")
_FREE: Final = {"working": "working", "failing": "retry", "waiting": "slot"}
_BRAKES: Final = re.compile(r"resting \((.*?)\)(?:: (.*))?", re.DOTALL)
_SINCE: Final = re.compile(r"\w+ since (\d{4}-\d\d-\d\d \d\d:\d\d:\d\d) UTC")
_OUTAGE: Final = re.compile(r"\w+ since [^(]+\((.*?)\)(?:; (.*))?; next try .*", re.DOTALL)


def with_state(seat: LiveSeat, text: str, *, barred: str = "") -> LiveSeat:
    """Return the seat in the state `text`. `barred` says why no node may work it, if none may."""
    word, _, rest = text.partition(" ")
    detail = rest[1:-1] if rest.startswith("(") else ""
    if word in _FREE:
        return replace(seat, state=_FREE[word], detail=detail)
    if found := _BRAKES.fullmatch(text):
        return _braked(seat, found[1].split(", "), found[2] or "")
    match word:
        case "stuck":
            return held(seat, "stuck", detail)
        case "on" | "silent":
            return held(seat, "silent")
        case "absent" if seat.node:
            return held(seat, "not_here")
        case "absent":
            return held(seat, "unplaceable" if barred else "no_owner", barred)
        case "detached":
            return held(seat, "detached")
    return replace(seat, state="idle")


def held(seat: LiveSeat, state: str, detail: str = "", hold: str = "") -> LiveSeat:
    described, fix = HELD[state]
    fix = fix.format(handle=seat.handle, node=seat.node, hold=argument(hold))
    seat = replace(seat, state=state, held=True, detail=detail or described, fix=fix)
    if state not in _OUTAGES:
        return replace(seat, remedies=remedies_in(f"`{fix}`"))
    found = _OUTAGE.fullmatch(detail)
    why, advice = found.groups("") if found else (detail, "")
    if advice.startswith(RAISE_THE_BUDGET):  # one call may cost more than the whole limit
        fix = HELD["budget"][1].format(handle=seat.handle)
    handle = seat.handle
    hold = state
    remedies = remedies_in(f"`{fix}` `crewlet seat release {handle} {argument(hold)}`")
    # The text also has a provider's words, so no other command in it may become a button.
    keys = tuple(one for one in remedies_in(advice) if one.verb == "secret.set")
    return replace(seat, why=why, advice=advice, remedies=keys + remedies)


def _braked(seat: LiveSeat, brakes: list[str], outage: str) -> LiveSeat:
    """Name one brake. A hold comes first: it is the one that a person has to lift."""
    holds = [brake.removeprefix("held: ") for brake in brakes if brake.startswith("held: ")]
    hold = next((name for name in _NAMED_HOLDS if name in holds), "")
    if hold in _OUTAGES:
        found = _SINCE.match(outage)
        since = datetime.fromisoformat(found[1]).replace(tzinfo=UTC) if found else None
        return held(replace(seat, since=since), hold, outage)
    if hold:
        return held(seat, hold.replace(" ", "_"))
    if holds or brakes[0] not in HELD:
        hold = (holds or brakes)[0]
        return held(seat, "held", f"it has the hold {hold}", hold)
    return held(seat, brakes[0])
