"""Sets `automerge`, an approval in advance, from an item's comment `crewlet automerge`.

That must be the comment's last line. If the comment cannot set it, the node replies with the
reason.

This runs when the tracker's notification of the comment is delivered, before it wakes any seat. It
cannot run later from the item's history: only the notification says whether a person or their
assistant wrote the comment, and whether a comment copied from a forge is new or an edit.
"""

from datetime import datetime

from crewlet.events.bodies.tasks import Giver
from crewlet.features.approvals.grammar import sets_automerge, why_no_automerge
from crewlet.features.approvals.names import own_names
from crewlet.features.landing.checks.consent.service import ConsentService
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.people.items import CLOSED, ItemWriter
from crewlet.features.landing.checks.people.tracker_reader import TrackerReader
from crewlet.features.work.tracker.queries import start_of
from crewlet.framework.domains.seats import is_person
from crewlet.framework.feature import Host
from crewlet.sources.native import BY_MACHINE, NAMESAKE_OF, TRACKER, Change, Delivery
from crewlet.storage.statelog.operation_id import derived_op_id


async def set_if_requested(host: Host, delivery: Delivery, change: Change) -> None:
    """Set `automerge` if the comment asks for it. A crash may repeat the call.

    Raises LogRefusal, Rejected and StoreUnavailable.
    """
    consents = host.find(ConsentService)
    text = str(change.metadata.get("said", ""))
    # Only a plain comment can set it. When an issue is reopened on a forge, the text of that change
    # includes comments of other people.
    is_comment = change.event_type.startswith("comment")
    # Either key says that the sender may not have written the text in person.
    is_own_comment = is_comment and change.metadata.keys().isdisjoint((NAMESAKE_OF, BY_MACHINE))
    names = own_names(host.company(), str(change.metadata.get("assignee", "")))
    key = change.conversation.removeprefix(f"{TRACKER}:")
    why_not = why_no_automerge(text, names, key) if is_own_comment else ""
    if consents is None or not (why_not or sets_automerge(text, names, key)):
        return
    tracker = TrackerReader(host, exact=False)
    item = await tracker.item(key)
    position = start_of(delivery.position)  # of the comment, in the tracker's log
    history = (await tracker.ancestry(item.key)).items[0]  # the other items are its goals
    written_at = next((one.act.at for one in history.changes if one.act.position == position), None)
    if written_at is None:  # the text is part of the item's creation, not a later comment
        return
    giver = Giver(delivery.sender)
    if not is_own_comment or not is_person(host.company(), giver.name):
        why_not = "only an approver's own, separate comment can set it"
    elif item.state in CLOSED:
        why_not = f"{item.key} is {item.state}"
    elif not why_not:
        why_not = await consents.why_it_covers_nothing(giver, "", item)
    if why_not:
        await _reply_why_not(host, item.key, item.assignee or "", written_at, position, why_not)
        return
    act = Act(
        effect="automerge",
        by=giver.name,
        at=written_at,
        position=position,
        giver=giver,
        is_comment=True,
    )
    await consents.recorder.record_on_item(item.id, act)


async def _reply_why_not(
    host: Host, key: str, seat: str, at: datetime, position: int, why: str
) -> None:
    """Answer the comment at `position` in the tracker's log. A repeat posts no second reply."""
    writer = ItemWriter(host.state_logs, seat, "automerge", outsider=False)
    op_id = derived_op_id(at, str(position), step="automerge")
    await writer.comment(op_id, key=key, text=f"That has not set automerge: {why}.")
