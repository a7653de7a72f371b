"""Posts in Slack. A post's marker, by which crewlet finds it again, is in its metadata."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final

from crewlet.features.outbound.api import VendorApi
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.thread import MAX_PAGES, POSTS_PER_PAGE, Comment, moment
from crewlet.sources import chat, fields, slack_text

STATUS_EVERY_S: Final = 60.0
"""How often the status "is working..." is set again. Slack removes it after two minutes."""

CLEAR_S: Final = 2.0
"""How long clearing that status may take when the work has ended."""

_OUTAGES: Final = frozenset(
    {"ratelimited", "rate_limited", "internal_error", "fatal_error", "request_timeout"}
    | {"service_unavailable", "team_added_to_org"}
)
"""Slack's errors after which another try may succeed."""
_TOKEN_ERRORS: Final = frozenset(
    {"not_authed", "invalid_auth", "account_inactive", "token_revoked", "token_expired"}
    | {"missing_scope", "no_permission", "not_allowed_token_type", "accesslimited"}
    | {"org_login_required", "team_access_not_granted", "two_factor_setup_required"}
)
"""Slack's errors that say that the token is invalid or lacks a permission."""
_CLOSED: Final = (
    *("is_archived", "channel_not_found", "not_in_channel", "thread_not_found", "user_not_found"),
    *("cannot_reply_to_message", "restricted_action", "user_disabled", "messages_tab_disabled"),
)
"""The prefixes of Slack's errors that say that this channel or thread takes no posts."""


class SlackThread:
    """A Slack channel, or one thread in it. Implements `ChatThread`."""

    def __init__(self, api: VendorApi, destination: Destination) -> None:
        self._api = api
        self._destination = destination

    async def comments(self, since: datetime) -> Sequence[Comment]:
        thread = self._destination.thread
        method = "/conversations.replies" if thread else "/conversations.history"
        query = {"channel": self._destination.item, "oldest": f"{since.timestamp():.6f}"}
        query |= {"ts": thread} if thread else {}
        found: list[Comment] = []
        for _ in range(MAX_PAGES):
            answer = await self._api.get(
                method, **query, limit=POSTS_PER_PAGE, include_all_metadata="true"
            )
            found += map(_comment, fields.items(_checked(self._api, answer), "messages"))
            query["cursor"] = fields.text(answer, "response_metadata", "next_cursor")
            if not query["cursor"]:
                break
        return found

    async def post(self, text: str, marker: str) -> Comment:
        body = {
            "channel": self._destination.item,
            "text": text,
            "parse": "none",
            "link_names": False,
            "unfurl_links": False,
            "unfurl_media": False,
            "metadata": {"event_type": "crewlet_post", "event_payload": {"id": marker}},
            **({"thread_ts": self._destination.thread} if self._destination.thread else {}),
        }
        answer = await self._api.post("/chat.postMessage", body)
        return _comment(fields.obj(_checked(self._api, answer, writes=True), "message"))

    async def explain(self, failure: PostFailed) -> PostFailed:
        return self._api.refused(str(failure)) if failure.status in (403, 404) else failure

    async def whole(self) -> Sequence[Comment]:
        return await self.comments(datetime.fromtimestamp(0, UTC))

    async def show_working(self, account: str, post: str) -> None:
        """Show "is working..." in the thread until cancelled, and then clear it."""
        # A status needs a thread, so outside one it goes to the message itself.
        if not (thread := self._destination.thread or post):
            return
        try:
            while True:
                await self._set_status(thread, "is working...")
                await asyncio.sleep(STATUS_EVERY_S)
        except asyncio.CancelledError:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._set_status(thread, ""), CLEAR_S)
            raise

    async def _set_status(self, thread: str, status: str) -> None:
        """Set the status that Slack shows after the bot's name. An empty one clears it."""
        body = {"channel_id": self._destination.item, "thread_ts": thread, "status": status}
        answer = await self._api.post("/assistant.threads.setStatus", body, writes=False)
        _checked(self._api, answer)

    async def direct_channel(self, own: str, account: str) -> str:
        answer = await self._api.post("/conversations.open", {"users": account}, writes=False)
        return fields.text(_checked(self._api, answer), "channel", "id")

    async def mention(self, account: str) -> str:
        return f"<@{account}>"


def _checked(api: VendorApi, answer: Any, *, writes: bool = False) -> Any:
    """Return the answer, or raise PostFailed. Slack sends its errors with the HTTP status 200.

    `writes` says that the request was a post, which may have arrived despite an outage.
    """
    if fields.flag(answer, "ok"):
        return answer
    error = fields.short(answer, "error")
    needed = fields.short(answer, "needed")
    reason = f"slack answered {error or 'an error'}{f' (needed: {needed})' if needed else ''}"
    if error in _TOKEN_ERRORS:
        raise api.refused(reason)
    if not error or error in _OUTAGES:
        raise PostFailed("outage", reason, unknown=writes)
    raise PostFailed("permanent" if error.startswith(_CLOSED) else "refused", reason)


def _comment(item: object) -> Comment:
    return Comment(
        id=fields.text(item, "ts"),
        author=(fields.text(item, "user"),),
        at=moment(chat.moment(fields.text(item, "ts"))),
        marker=fields.text(item, "metadata", "event_payload", "id"),
        text=fields.text(item, "text"),
        shown=_shown(fields.obj(item)),
    )


def _shown(message: fields.Payload) -> str:
    """Return a message as an agent reads it, with a line for each link that its text hides.

    A message that wakes a seat has those links in its metadata, but an earlier post has only its
    text.
    """
    body = slack_text.body(message, "")
    links = (f"[link] {url}" for url in slack_text.hidden_links(message) if url not in body)
    return "\n".join((body, *links))
