"""Reads who acted in a webhook event, and whether the act is a comment. No I/O.

Other parts use this to tell whether a message is a person's answer, or whether agents only talk to
each other without making progress.
"""

import re
from typing import Final

from msgspec import Struct

from crewlet.company import Company
from crewlet.events import Event, types
from crewlet.inbound.disabled import SENDER_DISABLED
from crewlet.inbound.recipients import SeatLike, failed_pusher, seat_of
from crewlet.sources import Notification, native
from crewlet.sources.chats import CHATS
from crewlet.sources.generic.rule import PREFIX

_TALK_EVENT_PARTS: Final = ("comment", "note", "pull_request_review.")
"""Parts of the event types that only say something: comments and reviews, also edits of them."""

_BOT_NAME: Final = re.compile(r"(?i)\[bot\]$|^(?:project|group)_\d+_bot|^service_account_")
"""GitHub's apps, and GitLab's access tokens and service accounts."""

_NEW_MESSAGES: Final = {
    "github": ("issue_comment.created", "discussion_comment.created", "commit_comment.created"),
    "gitea": ("issue_comment.created",),
    **{chat.name: chat.new_messages for chat in CHATS.values()},
}
"""For each source, the event types of a newly written message."""


class Act(Struct, frozen=True, kw_only=True):
    """One action at a vendor, or in crewlet's own tracker or pages. '' in a field means none.

    - `agent`: the agent seat that acted.
    - `person`: the human seat that acted, if the vendor has verified its account.
    - `operator`: the name of an operator without a seat who acted in the tracker or the pages.
    - `is_talk`: the act, such as a comment, changes no state.
    - `said`: the text of a new message. It is empty for an edit or a deletion, which may show the
      words of another user.
    - `failed_ci`: a push of `agent` has failed CI, which wakes that agent.
    - `namesake_of`: the agent whose handle equals the login of `person`, if there is one.
    - `is_at_vendor`: it was made at a vendor, also if the tracker has a copy of it.
    """

    id: str
    agent: str = ""
    person: str = ""
    is_bot: bool = False
    is_talk: bool = False
    said: str = ""
    operator: str = ""
    failed_ci: bool = False
    namesake_of: str = ""
    is_at_vendor: bool = True


def act_of(event: Event, company: Company, *, if_said: bool = False) -> Act | None:
    """Return the act behind a notification, or None for any other event.

    With `if_said`, an act that is not a new message gives None too.
    """
    if event.type != types.EXTERNAL_NOTIFICATION:
        return None
    notification = event.value("notification", Notification, None)
    if notification is None or (if_said and not _new_message_text(notification)):
        return None
    return act_in(notification, company, event.value("delivery", str, "") or event.id)


def act_in(notification: Notification, company: Company, delivery: str = "") -> Act:
    """Return the act of a notification. `delivery` is its id if the vendor gives none."""
    seat = seat_of(notification, company, notification.sender)
    if native.is_native(notification.source):
        return _native_act(notification, seat)
    if notification.metadata.get(SENDER_DISABLED):
        seat = None
    is_bot = _is_bot(notification)
    # The sender of a custom webhook is not verified: it is only a field of the payload.
    verified = not is_bot and not notification.source.startswith(PREFIX)
    return Act(
        id=notification.occurrence or delivery,
        agent=seat.handle if seat is not None and seat.kind == "agent" else "",
        person=seat.handle if seat is not None and seat.kind == "human" and verified else "",
        is_bot=is_bot,
        is_talk=_is_talk(notification),
        failed_ci=bool(failed_pusher(notification, company)),
        said=_new_message_text(notification),
    )


def is_agents_comment(notification: Notification, company: Company) -> bool:
    """Whether the notification is an agent's comment, review or chat message at a vendor."""
    if (
        not notification.conversation_identity
        or native.is_native(notification.source)
        or not _is_talk(notification)
    ):
        return False
    seat = seat_of(notification, company, notification.sender)
    return seat is not None and seat.kind == "agent"


def _native_act(notification: Notification, seat: SeatLike | None) -> Act:
    """Return an act in the tracker or the pages.

    Only a change of an item's state, or its unblocking, is progress. Any other change counts as
    talk, even a new assignee.
    """
    role = notification.metadata.get("author_role")
    unblocked = notification.metadata.get("reason") == native.UNBLOCKED
    has_no_seat = role == "operator" and notification.sender.startswith("operator:")
    return Act(
        id=notification.occurrence,
        agent=notification.sender if role == "seat" else "",
        person=seat.handle if seat and seat.kind == "human" and role == "operator" else "",
        is_bot=role == "system",
        is_talk=not (notification.metadata.get("progress") is True or unblocked),
        said=_new_message_text(notification),
        operator=notification.sender.removeprefix("operator:") if has_no_seat else "",
        namesake_of=str(notification.metadata.get(native.NAMESAKE_OF, "")),
        is_at_vendor=native.COPIED in notification.metadata,
    )


def _new_message_text(notification: Notification) -> str:
    """Return the text of the message that the act has added, or '' if it added none."""
    if native.is_native(notification.source):
        return native.comment_of(notification)
    return notification.body if _is_new_message(notification) else ""


def _is_bot(notification: Notification) -> bool:
    stated = (
        notification.metadata.get("bot") is True
        or notification.metadata.get("sender_type") == "Bot"
    )
    return stated or _BOT_NAME.search(notification.sender) is not None


def _is_talk(notification: Notification) -> bool:
    if notification.source == "jira":
        return bool(notification.metadata.get("comment"))
    return notification.source in CHATS or any(
        part in notification.event_type for part in _TALK_EVENT_PARTS
    )


def _is_new_message(notification: Notification) -> bool:
    match notification.source:
        case "gitlab":
            return ":note:" in notification.occurrence
        case "jira":
            return notification.metadata.get("comment") == "created"
        case "plane":
            return notification.event_type.endswith("comment.created")
        case _:
            return notification.event_type in _NEW_MESSAGES.get(notification.source, ())
