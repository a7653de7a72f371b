"""Goes on with a pull request that a person has closed and reopened.

If the agent had called the work finished and nothing new was written, it needs no turn. Other work
wakes the agent, and is followed too, so that an approval merges it.
"""

from contextlib import suppress

from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.machine.pull_inputs import Reopened
from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.work.tracker.items import OPEN_STATES
from crewlet.features.work.tracker.queries import start_of
from crewlet.features.work.tracker.results import Detail
from crewlet.sources import Notification
from crewlet.sources.native import POSITION
from crewlet.turns.pending import PendingTurn


async def resume(forges: Forges, work: PendingTurn, event: Notification) -> str:
    """If the event reopens an item with a closed pull request, go on with that pull request.

    Return the reason why the event needs no turn, or '' if it needs one. Raises CrewletError.
    """
    key = str(event.metadata.get("key", ""))
    seat = work.seat.handle
    item = await ForgeTracker(forges.host).item(key)
    if item is None or item.state not in OPEN_STATES:
        return ""
    controllers = forges.host.find(LandingControllers)
    assert controllers is not None
    controller = controllers.of(seat, work.partition.fence)
    for landing in await controller.store.of_item(item.id):
        if landing.pull is None or landing.pull.state != "closed" or landing.keys != (key,):
            continue
        if landing.seat != seat or landing.state != "withdrawn":
            continue
        updates = await HoldFinder(forges.host, seat, exact=True).updates_for_agent(
            key, landing.items[0].read_position
        )
        has_unread_updates = bool(updates) or not _only_reopens(item, event)
        with suppress(PostFailed, Stale):  # after these errors, the event wakes the agent
            async with forges.of(seat) as forge:
                found = await forge.pull(landing.pull.number)
            resumed = await controller.apply(landing, Reopened(found, has_unread_updates))
            return "its pull request goes on unchanged" if resumed.is_claimed else ""
    return ""


def _only_reopens(item: Detail, event: Notification) -> bool:
    """Whether the event's change has only moved the item from `dropped` to `todo`."""
    position = start_of(str(event.metadata.get(POSITION, "")))
    changes = (one for one in item.history if start_of(one.position) == position)
    changed = [(one.field, one.old) for one in changes if one.field != "followers"]
    return item.state == "todo" and changed == [("state", "dropped")]
