"""Finds who has moved an item back to `todo` or `doing`, which stops the merge of its work.

It reads the items' history. The seat's own turns report their moves themselves (turn/claims.py),
because the history does not show that an agent has set an item to the state that it had.
"""

from contextlib import suppress

from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.machine.inputs import MovedBack
from crewlet.features.landing.checks.machine.landing import Item, Landing, Move
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.work.tracker.eligibility import ELIGIBILITY, Act, OfSeat
from crewlet.features.work.tracker.gate import UNFINISHED
from crewlet.sources.native import NODE
from crewlet.storage.statelog.domain import Rejected


async def apply_moves_back(
    controller: LandingController, landing: Landing, *, exact: bool = False
) -> Landing:
    """Apply people's and colleagues' moves to the landing, and return that.

    Raises as `LandingController` and `moves_of`.
    """
    if not await moves_of(ReadCache(controller.host, exact=exact), landing):
        return landing
    async with controller.locked(landing) as apply:
        landing = await apply(None)  # a turn may have read the move since, and claimed again
        for move in await moves_of(ReadCache(controller.host, exact=exact), landing):
            landing = await apply(MovedBack(move))
    return landing


async def moves_of(reads: ReadCache, landing: Landing) -> list[Move]:
    """Return each item's latest move that the agent did not know of at its last answer.

    Raises LogRefusal and StoreUnavailable."""
    moves = []
    for item in (one for one in landing.items if landing.is_stopped_by_move_of(one.key)):
        with suppress(Rejected):  # the item was purged, which withdraws the landing
            acts = (await reads.read(ELIGIBILITY, OfSeat(key=item.key, seat=landing.seat))).acts
            found = [
                act
                for act in acts
                if _is_unknown_to_agent(act, item, landing) and _is_back(act, landing)
            ]
            moves += [Move(item.key, act.by, act.at, is_persons=not act.turn) for act in found[-1:]]
    return moves


def _is_unknown_to_agent(act: Act, item: Item, landing: Landing) -> bool:
    """Whether someone else did it, after the agent last read the item and began its last turn."""
    is_own = bool(act.turn) and act.by in (landing.seat, NODE)
    return not is_own and act.position > item.read_position and act.at > landing.last_turn.began


def _is_back(act: Act, landing: Landing) -> bool:
    """Whether the act moves the item back, and does not only start work on it."""
    if act.field != "state" or act.new not in UNFINISHED:
        return False
    if act.old == "todo":  # until the work has a verdict, this only says that it has begun
        return (
            landing.check is not None and landing.check.at is not None and act.at > landing.check.at
        )
    return act.old in ("doing", "review")
