"""Reads a change in crewlet's own tracker or pages as a delivery, like a vendor's webhook.

The tracker and the pages store each write as a record on a log. One worker of the fleet
(`worker:wakes`) follows those logs, and publishes a `Delivery` for each record that concerns a
seat. So the router treats these changes as it treats a vendor's. The sources have no webhook, and
`verify` refuses every request from outside.

The constants are the words that the writers of a change share with its readers.
"""

from collections.abc import Mapping
from typing import Final

import msgspec
from msgspec import Struct, field, structs

from crewlet.sources.notification import Notification, Parsed, Skip
from crewlet.sources.skip_reasons import UNREADABLE_PAYLOAD
from crewlet.sources.source import Source

TRACKER: Final = "tracker"
PAGES: Final = "pages"
NAMES: Final = (TRACKER, PAGES)

NODE: Final = "crewlet"
"""The name under which the node itself writes."""

POSITION: Final = "trigger_position"
"""A metadata key of an event: the position of its record in the log."""

OUTSIDERS_SEAT: Final = "outsiders_seat"
"""A metadata key of a change: the seat that made it, if an outsider had woken that seat."""

FROM_OUTSIDER: Final = "from_outsider"
"""A metadata key of an event: true if its recipient is the seat named by OUTSIDERS_SEAT."""

FILED_IN_A_ROW: Final = "filed_in_a_row"
"""A metadata key of an item that an agent has filed: its number in a chain of such items.

It is 1, or, if the filing of another item woke that agent, one more than that item's.
"""

BY_MACHINE: Final = "by_machine"
"""In an event's metadata: a machine, an assistant or a guest wrote the change.

It does not count as a person's word. For example, agents learn nothing from it.
"""

COPIED: Final = "copied"
"""In an event's metadata: the author wrote it on a forge, and the node copied it to the tracker.

The forge does not show the arguments of a tool call, so a yes from there does not approve one.
"""

NAMESAKE_OF: Final = "namesake_of"
"""In an event's metadata: the agent whose handle equals the author's login.

That agent may control the login, so a comment from it never approves a merge of the agent's work.
"""

ASK_PERSON: Final = "tool:ask_person"
"""The author's name in the record of a question that the tool `ask_person` has posted.

Readers see only the author's seat.
"""

UNASKED_RESULT: Final = "answer:unasked"
"""The author's name for a posted answer that no change has asked for. It wakes no seat."""

FOLLOWED: Final = "followed"
UNBLOCKED: Final = "unblocked"
UNCLAIMED: Final = "unclaimed"
"""These three are reasons for which a seat is woken, in `Change.to`."""

COMMENT_NUMBER: Final = "comment_number"
"""In a change's metadata: the number of the comment that the change's text quotes."""
PART: Final = "part"
"""In a change's metadata: the key of a part of the item that has closed."""
PART_CLOSED: Final = "part.closed"
"""The event type of that change. It is only for the item's assignee, so no route matches it."""

BEGINS: Final = "parts_begun"
"""In a change's metadata: the keys of the parts that begin, as the item's plan was approved."""

RETAINED: Final = "record.retained"
"""The event type of a delivery that names a record which the publishing node could not apply."""


def filed_in_a_row(source: str, metadata: Mapping[str, object]) -> int:
    """Return an event's FILED_IN_A_ROW, or 0.

    Only the tracker's metadata is trusted, because a custom webhook chooses its own.
    """
    return int(str(metadata.get(FILED_IN_A_ROW, 0))) if source == TRACKER else 0


class Change(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What one record means for one conversation.

    `to` maps the handle of each seat to wake to its reason, such as FOLLOWED.
    """

    conversation: str
    event_type: str
    subject: str
    text: str
    to: Mapping[str, str] = field(default_factory=dict)
    progress: bool = False
    metadata: Mapping[str, str | tuple[str, ...]] = field(default_factory=dict)


class Delivery(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The body of a delivery: the changes of the record at `position`.

    There are none if the publishing node could not apply the record.

    `sender` is a handle. An author without a seat is `ROLE:NAME`, which no handle can equal.
    `is_question`: the record is a question of `ask_person`. `is_of_plan`: it changes a plan."""

    position: str
    sender: str = ""
    role: str = ""
    changes: tuple[Change, ...] = ()
    is_question: bool = False
    is_of_plan: bool = False


class Native(Source):
    """The source `tracker` or `pages`. Its user names are handles."""

    contact = ""

    def __init__(self, name: str) -> None:
        self.name = name

    def verify(self, headers: Mapping[str, str], body: bytes, secret: bytes) -> bool:
        return False

    def parse(self, headers: Mapping[str, str], payload: object) -> list[Parsed]:
        try:
            delivery = msgspec.convert(payload, Delivery)
        except msgspec.ValidationError as error:
            return [Skip(source=self.name, reason=UNREADABLE_PAYLOAD, detail=str(error))]
        if not delivery.changes:
            detail = f"the record at {delivery.position} has no wake that is still stored"
            return [
                Skip(
                    source=self.name, event_type=RETAINED, reason=UNREADABLE_PAYLOAD, detail=detail
                )
            ]
        return [self._notification(delivery, index) for index in range(len(delivery.changes))]

    def _notification(self, delivery: Delivery, index: int) -> Notification:
        change = delivery.changes[index]
        addressed = tuple(handle for handle, reason in change.to.items() if reason != FOLLOWED)
        metadata: dict[str, object] = dict(change.metadata)
        if said := metadata.pop("said", ""):  # nested, so that a prompt does not repeat the text
            metadata["comment"] = {"text": said}
        return Notification(
            source=self.name,
            event_type=change.event_type,
            verdict="wake" if addressed else "follow",
            partition_key=change.conversation,
            conversation_identity=change.conversation,
            sender=delivery.sender,
            addressed=addressed,
            subject=change.subject,
            body=change.text,
            occurrence=f"{delivery.position}/{index}",
            involved=tuple(handle for handle, reason in change.to.items() if reason == FOLLOWED),
            metadata={
                **metadata,
                POSITION: delivery.position,
                "author_role": delivery.role,
                "progress": change.progress,
                "reasons": dict(change.to),
            },
        )


def is_native(source: str) -> bool:
    return source in NAMES


def reason_for(notification: Notification, handle: str) -> str:
    """Return why a change concerns a seat; '' for a route's target and for vendors' events."""
    reasons = notification.metadata.get("reasons") if is_native(notification.source) else None
    return str(reasons.get(handle, "")) if isinstance(reasons, dict) else ""


def position_of(notification: Notification) -> str:
    """Return the record's position; '' for a vendor's event, whatever its payload says."""
    return str(notification.metadata.get(POSITION, "")) if is_native(notification.source) else ""


def comment_of(notification: Notification) -> str:
    """Return the text of a short new comment, or ''."""
    comment = notification.metadata.get("comment")
    return str(comment.get("text", "")) if isinstance(comment, dict) else ""


def for_seat(notification: Notification, handle: str) -> Notification:
    """Return the notification as one seat receives it: with its own `reason` only."""
    if not is_native(notification.source):
        return notification
    metadata = {key: value for key, value in notification.metadata.items() if key != "reasons"}
    if metadata.pop(OUTSIDERS_SEAT, "") == handle:
        metadata[FROM_OUTSIDER] = True
    metadata["reason"] = reason_for(notification, handle) or "route"
    return structs.replace(notification, metadata=metadata)
