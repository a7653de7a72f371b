"""The results of parsing a webhook (`Notification`, `Skip`) and a vendor's expected `Reply`."""

from collections.abc import Mapping
from typing import Any, Literal

from msgspec import Struct, field

Verdict = Literal["wake", "follow", "lookup", "nothing"]
"""wake: the event addresses users. follow: it wakes only followers. lookup: the payload does not
name its conversation; addressed users are woken after the lookup. nothing: only routes apply."""


class Notification(Struct, frozen=True, kw_only=True):
    """One event parsed from a webhook. Names are the vendor's, exactly as in the payload.

    - `verdict` says whom the event may wake. It is not the verdict of a check.
    - `conversation_identity` names the conversation, such as an issue. `partition_key` equals it or
      subdivides it. Both start with the source, and are empty if the payload names no conversation.
    - `addressed` has the users that the event is for, but never the sender. Teams appear as
      `team:NAME`.
    - `subject` is the conversation's title, or empty.
    - `body` is the event's text, and is never empty.
    - `lead` describes the event in one sentence. It replaces the body if a later event of the
      partition supersedes this one. It is empty for text that never goes stale (comments,
      messages).
    - `occurrence` is equal in all deliveries of one event, so that the event wakes a seat once. A
      comment, for example, may arrive alone and as an update of its issue. It is empty if the
      payload has no such id.
    - `metadata` has JSON values.
    - `involved` names the authors and assignees of the conversation's object. Their seats are
      followers, also if the node has never seen the conversation.
    - `sender_follows` makes the sender's seat a follower too. It is false for a page view, for
      example.
    - `aliases` maps a name in `sender`, `addressed` or `involved` to other spellings of the same
      account, such as its id.
    - `previous_identity` is the old name of a renamed conversation, whose followers move to the new
      one.
    - `description` is the text of the conversation's issue or pull request, if the payload has it.
    """

    source: str
    event_type: str
    verdict: Verdict
    partition_key: str = ""
    conversation_identity: str = ""
    sender: str = ""
    addressed: tuple[str, ...] = ()
    subject: str = ""
    body: str = ""
    lead: str = ""
    occurrence: str = ""
    metadata: Mapping[str, Any] = field(default_factory=dict)
    involved: tuple[str, ...] = ()
    sender_follows: bool = True
    aliases: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    previous_identity: str = ""
    description: str = ""


class Skip(Struct, frozen=True, kw_only=True):
    """A delivery that could not be parsed, with a fixed `reason` and a free-text `detail`."""

    source: str
    event_type: str = ""
    reason: str
    detail: str = ""


Parsed = Notification | Skip


class Reply(Struct, frozen=True):
    """A 200 response with `content` as JSON, or with no body if `content` is None.

    `publish` is false if the request is only for the edge, like Slack's URL challenge.
    """

    content: Any = None
    publish: bool = True
