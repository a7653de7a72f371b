"""Turns the condition of a seat into what a browser shows: its state, and the way out."""

from collections.abc import Mapping
from typing import Final

from msgspec.structs import replace

from crewlet.common.remedies import remedy, remedy_of
from crewlet.common.wording import argument
from crewlet.turns.condition import Condition
from crewlet.turns.outages.rules import HOLDS
from crewlet.web.live.frames import LiveSeat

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

_BUTTON_VERBS: Final = ("secret.set", "budget.ls")
"""The verbs in a handler's advice that may become buttons.

No others do, because the advice may quote a provider's text.
"""


def with_condition(seat: LiveSeat, condition: Condition, *, barred: str = "") -> LiveSeat:
    """Return the seat with the state, detail and remedies of the condition `condition`.

    `barred` says why no node may run the seat, if none may.
    """
    if condition.code == "absent" and seat.node:
        return held(seat, "not_here")
    if condition.code == "absent":
        return held(seat, "unplaceable" if barred else "no_owner", barred)
    if condition.code not in HELD:
        return replace(seat, state=condition.code, detail=condition.detail)
    seat = held(seat, condition.code, condition.detail, condition.hold)
    if condition.code not in HOLDS:
        return seat
    advised = [one for one in condition.remedies if one.verb in _BUTTON_VERBS]
    again = remedy("seat", "release", seat.handle, condition.code)
    remedies = {one.command: one for one in (*advised, *seat.remedies, again)}.values()
    return replace(
        seat,
        since=condition.since,
        why=condition.why,
        advice=condition.advice,
        remedies=tuple(remedies),
    )


def held(seat: LiveSeat, state: str, detail: str = "", hold: str = "") -> LiveSeat:
    """Return the seat in a state of HELD, with its description and the command that helps."""
    described, fix = HELD[state]
    fix = fix.format(handle=seat.handle, node=seat.node, hold=argument(hold))
    seat = replace(seat, state=state, held=True, detail=detail or described, fix=fix)
    button = remedy_of(fix)
    return replace(seat, remedies=(button,) if button else ())
