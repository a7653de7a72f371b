"""The way of an external event: from its webhook to a seat, and of the answer back."""

from base64 import b64decode, b64encode
from collections.abc import Mapping
from typing import Any, Final

from msgspec import UNSET, Struct, UnsetType

from crewlet.events.envelope import Event
from crewlet.events.event_type import Body, event_type, joined, outcome_in, text_of

ANSWER_POSTED: Final = "answer_posted"
ANSWER_NOT_POSTED: Final = "answer_not_posted"


@event_type(
    "raw_webhook",
    None,
    not_stored="`inbound_delivery` has the same bytes and the result of their routing",
)
class RawWebhook(Body, frozen=True, kw_only=True):
    """A webhook as received: the relevant headers and the exact bytes.

    The body is in `text` if it is UTF-8, else in `base64`.
    """

    vendor: str
    delivery: str
    headers: Mapping[str, str]
    text: str = ""
    base64: str = ""

    @staticmethod
    def of(vendor: str, delivery: str, headers: Mapping[str, str], body: bytes) -> RawWebhook:
        try:
            text = body.decode()
            coded = ""
        except UnicodeDecodeError:
            text, coded = "", b64encode(body).decode()
        return RawWebhook(
            vendor=vendor, delivery=delivery, headers=headers, text=text, base64=coded
        )

    @property
    def body(self) -> bytes:
        return b64decode(self.base64) if self.base64 else self.text.encode()


def _delivered(event: Event, _: str) -> str:
    woken = ", ".join(event.value("woken", tuple[str, ...], ())) or "no seat"
    return f"{event.source} {text_of(event, 'event') or 'delivery'} woke {woken}"


@event_type("inbound_delivery", "webhook", _delivered)
class InboundDelivery(Body, frozen=True, kw_only=True):
    """A routed delivery, its verdicts and the seats it woke. Recorded once for the fleet."""

    vendor: str
    delivery: str
    event: str
    size: int
    verdicts: tuple[str, ...] = ()
    woken: tuple[str, ...] = ()


class _Notification(Struct):
    event_type: str = ""
    sender: str = ""
    subject: str = ""
    body: str = ""


def _notified(event: Event, seat: str) -> str:
    notification = event.value("notification", _Notification, _Notification())
    by = f" by {notification.sender}" if notification.sender else ""
    return joined(
        f"{event.source} {notification.event_type}{by} for {seat}",
        notification.subject,
        notification.body,
    )


@event_type("external_notification", "notification", _notified, in_feed=False)
class ExternalNotification(Body, frozen=True, kw_only=True):
    """A parsed webhook event in a seat's inbox. `why` is the reason this seat was chosen.

    Only a change in the tracker or the pages has a `trigger_position`: its record's position.
    """

    notification: Mapping[str, Any]
    delivery: str = ""
    recipient_handle: str = ""
    why: str = ""
    trigger_position: str | UnsetType = UNSET


def _skipped(event: Event, _: str) -> str:
    what = f"{event.source or 'a'} delivery skipped"
    return joined(what, text_of(event, "reason"), text_of(event, "detail"))


@event_type("notification_skipped", "notification", _skipped)
class NotificationSkipped(Body, frozen=True, kw_only=True):
    """A delivery or one of its recipients was skipped, with a fixed `reason` and a `detail`."""

    reason: str
    detail: str = ""
    source_type: str = ""
    source_event_type: str = ""
    delivery: str = ""
    recipients: tuple[str, ...] = ()


def _coalesced(event: Event, seat: str) -> str:
    return f"{seat} got {event.value('count', int, 0)} messages in one turn"


@event_type("notifications_coalesced", "notification", _coalesced)
class NotificationsCoalesced(Body, frozen=True, kw_only=True):
    """The events of one partition were merged into one trigger.

    Only this type names a partition. In other types, `conversation_key` is the conversation.
    """

    agent_id: str
    agent_role: str
    partition_key: str
    triggers: tuple[str, ...]
    count: int


@event_type("dead_letter_stored", "system", failed=True)
class DeadLetterStored(Body, frozen=True, kw_only=True):
    """A message failed for good.

    - `letter_id` is its id in `crewlet dlq`.
    - `agent_role` is the seat whose mailbox had it, or empty for a shared mailbox.
    - `event_id` and `event_type` are empty if the message is not an event.
    - `notified` is the seat that got a task about it, if any.
    - `continues` has the earlier messages whose answer waited for this one.
    """

    letter_id: str
    agent_role: str
    topic: str
    group: str
    reason: str
    deliveries: int
    event_id: str
    event_type: str
    notified: str
    summary: str
    continues: tuple[str, ...] | UnsetType = UNSET


@event_type(ANSWER_POSTED, "notification")
@event_type(ANSWER_NOT_POSTED, "notification", failed=outcome_in("refused", "shortened"))
class AnswerPost(Body, frozen=True, kw_only=True):
    """What became of a turn's answer.

    `outcome` is `posted`, `already_wrote`, `left_out`, `shortened` or `refused`. `text` is an
    answer that was not posted, or not all of it.
    """

    turn_id: str
    agent_role: str
    conversation_key: str
    outcome: str
    url: str
    reason: str
    text: str
    summary: str
