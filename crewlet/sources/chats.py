"""Lists the chat vendors, Slack and Mattermost, with the ways in which they differ.

Other code looks these facts up here and never tests for a vendor's name. So a new vendor cannot be
forgotten in one of those places.
"""

from typing import Final

from msgspec import Struct


class ChatVendor(Struct, frozen=True, kw_only=True):
    """What a chat vendor is and can do. docs/internals/adding.md lists the code that it needs."""

    name: str
    contact: str
    """The key of a seat's `contact` that holds its account."""
    new_messages: tuple[str, ...]
    """The event types of a message that its sender has just written. The first is the usual one."""
    post_chars: int
    """The most characters in one post."""
    mentions_by_name: bool = False
    """A text mentions people by their names, though its event lists their ids."""
    hides_replies: bool = False
    """Some of the vendor's events do not say whether their message is a reply in a thread."""


_VENDORS: Final = (
    ChatVendor(
        name="slack",
        contact="slack_user_id",
        new_messages=("message", "app_mention", "message.thread_broadcast"),
        post_chars=4_000,  # Slack would split a longer one, also inside code
    ),
    ChatVendor(
        name="mattermost",
        contact="mattermost_user_id",
        new_messages=("posted",),
        post_chars=16_383,
        mentions_by_name=True,
        hides_replies=True,  # the events of its outgoing webhooks
    ),
)

CHATS: Final = {vendor.name: vendor for vendor in _VENDORS}
