"""Asks a person before an agent starts on an item whose blocker's work will never land."""

from crewlet.events import Event
from crewlet.features.landing.checks.people.items import ItemWriter
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.framework.feature import Host


async def ask_if_dropped(host: Host, seat: str, key: str, unblocking: Event) -> str:
    """Return why the event starts no turn, or ''. The person's answer wakes the seat."""
    tracker = ForgeTracker(host)
    item = await tracker.item(key)
    dropped = [one.key for one in item.blocked_by if one.state == "dropped"] if item else []
    person = next(iter(host.approvers_to_ask(seat)), None)
    writer = ItemWriter(host.state_logs, seat, unblocking.id, outsider=False)
    if not dropped or person is None:
        await writer.close_question(key, "No answer is needed now: its blockers are done.")
        return ""
    why = f"{key} waited for {', '.join(dropped)}, which was dropped"
    question = f"{why}. Should {seat} go on without that work? If not, drop {key}."
    await writer.ask(key, person, question, tracker.op_id(unblocking.timestamp, unblocking.id))
    return why
