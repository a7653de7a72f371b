"""Drops the events that must start no turn of a seat with `workspace.forge`.

The node copies what happens on an issue or a pull request to its item, and that wakes the seat. The
forge's own event would wake it a second time. Events of another repository are dropped too.

Two events of the tracker may need no turn either. If an item is unblocked because its blocker was
dropped, a person is asked first. If an item is reopened, the node may resume its closed pull
request by itself.
"""

from typing import Final

from crewlet.broker.queue.decode import event_of
from crewlet.company import Seat
from crewlet.company.sections.forge import Address
from crewlet.events import types
from crewlet.features.landing.forge.blockers import ask_if_dropped
from crewlet.features.landing.forge.forges import Forges
from crewlet.features.landing.forge.pulls.resuming import resume
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.framework.skipping import skip_message
from crewlet.sources import Notification
from crewlet.sources.native import TRACKER
from crewlet.turns.pending import PendingTurn

_HAND_OVER_EVENTS: Final = (
    "issues.labeled",
    "issues.assigned",
    "issues.unlabeled",
    "issues.unassigned",
)
"""The events that give an issue to an agent or take it away. The poll applies them."""


async def skip_events(forges: Forges, work: PendingTurn, address: Address) -> None:
    """Remove from a turn's messages those that must start no turn. Raises CrewletError."""
    seat = work.seat
    for message in work.messages:
        event = event_of(message)
        if event.type != types.EXTERNAL_NOTIFICATION:
            continue
        notification = event.value("notification", Notification, None)
        if notification is None:
            continue
        why = ""
        if notification.source == address.vendor:
            why = await _why_skipped(forges, notification, seat, address)
        elif (notification.source, notification.event_type) == (TRACKER, "item.unblocked"):
            why = await ask_if_dropped(
                forges.host, seat.handle, notification.metadata["key"], event
            )
        elif notification.source == TRACKER:
            why = await resume(forges, work, notification)
        if why:
            await skip_message(forges.host, work, message, why)


async def _why_skipped(
    forges: Forges, notification: Notification, seat: Seat, address: Address
) -> str:
    """Return why this event of the forge starts no turn, or '' if it may."""
    facts = notification.metadata
    repo = str(facts.get("repo", ""))
    if not isinstance(number := facts.get("number"), int):
        return ""
    if repo.casefold() != address.name.casefold():
        title = f"{seat.handle} cannot work on {repo}"
        remedy = f"Add a role whose `workspace.repo` is {repo}, and send its events there."
        why = f"{repo}#{number} started no turn, because {seat.handle} works on {address.name}."
        await ForgeTracker(forges.host).tell_person(
            seat.handle, f"{notification.source}:{repo}", title, why, remedy
        )
        return why
    assignees = [str(one).casefold() for one in facts.get("assignees", ())]
    is_assigned = seat.account(f"{notification.source}_login").casefold() in assignees
    is_handed_over = notification.event_type in _HAND_OVER_EVENTS or (
        is_assigned and notification.event_type in ("issues.opened", "issues.edited")
    )
    is_own_branch = str(facts.get("head", "")).startswith(f"crewlet/{seat.handle}/")
    item = await ForgeTracker(forges.host).item(
        await forges.links.key_of(address, number), stale=True
    )
    if is_handed_over or is_own_branch or (item is not None and item.assignee == seat.handle):
        return "the node takes this event to its item"
    if item is None and await forges.links.was_withheld(address, number):
        return "the issue may have been edited, and must be handed over again"
    return ""
