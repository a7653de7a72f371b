"""The tool through which the node posts a turn's answer. It is never offered to a model.

Each post carries a hidden id as its marker. If an earlier attempt may have posted, the thread is
searched for that marker first, so that the answer appears once.
"""

from collections.abc import Mapping, Sequence
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from msgspec import Struct, field

from crewlet.common.redaction import redacted
from crewlet.features.outbound.destination import Destination
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.outbound.poster import Poster
from crewlet.features.outbound.thread import Comment
from crewlet.sources.native import TRACKER
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn

if TYPE_CHECKING:
    from crewlet.features.outbound.connection import Connection

POST_ANSWER: Final = Tool(
    name="post_answer",
    description="Post the turn's answer in its conversation.",
    parameters={"type": "object"},
    writes=True,
    idempotent=True,  # a repeated call searches for the marker first
)
POSTED: Final = "posted"
ALREADY_WROTE: Final = "already_wrote"
"""The outcome if the turn has itself commented the same text, so that nothing is posted."""
LEFT_OUT: Final = "left_out"
"""The outcome if the tracker did not take a result that no person asked for."""
SHORTENED: Final = "shortened"
"""The outcome if the answer was too long, and was posted without a part of it."""
KEPT_IDS: Final = 20
"""The most ids in `PostTool.seen`."""


class PendingPost(Struct, frozen=True, kw_only=True):
    """An answer that is in the conversation log, and not yet posted.

    - `destination`: the thread or item that gets the post.
    - `since`: when the answer's turn started.
    - `may_have_written`: False if the handler cannot have commented there by itself.
    - `is_unasked`: no change of the item has addressed the seat.
    """

    marker: str
    turn_id: str
    destination: Destination = field(name="place")
    since: datetime
    may_have_written: bool = True
    is_unasked: bool = False


class PostTool:
    """A `ToolSource` for one call. Its result is an outcome such as POSTED, a space, and a URL.

    `in_doubt` means that an earlier call may have posted. `seen` has the ids of the seat's comments
    from earlier turns; the call updates it.
    """

    def __init__(
        self, poster: Poster, pending: PendingPost, seen: Sequence[str], in_doubt: bool
    ) -> None:
        self._poster = poster
        self._pending = pending
        self._in_doubt = in_doubt
        self.seen = tuple(seen)
        self.failure: PostFailed | None = None

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        return (POST_ANSWER,)

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        pending = self._pending
        try:
            if pending.destination.vendor == TRACKER and (items := self._poster.items) is not None:
                key = pending.destination.item
                turns = (pending.turn_id, turn.turn_id)
                add = items.result if pending.is_unasked else items.answer
                posted = await add(
                    turn.seat.handle, key, arguments["text"], pending.marker, pending.since, turns
                )
                skipped = LEFT_OUT if pending.is_unasked else ALREADY_WROTE
                return ToolResult(POSTED if posted else skipped)
            async with self._poster.connect(turn.seat.handle, pending.destination) as connection:
                post = partial(self._post, connection, arguments["text"])
                return ToolResult(await connection.at_or_direct(pending.destination, post))
        except PostFailed as failure:
            self.failure = failure
            unknown = failure.unknown or self._in_doubt
            return ToolResult(redacted(str(failure)), failed=True, unknown=unknown)

    async def _post(self, connection: Connection, text: str, destination: Destination) -> str:
        """Post the answer, unless the seat has itself already commented the same in this turn.

        Return the outcome and the URL. Texts are compared without their white space.
        """
        pending = self._pending
        posts = await connection.posts(text)
        found = await self._search(connection, destination)
        own_comments = [
            one
            for one in found
            if not one.marker and one.id not in self.seen and connection.is_own(one, pending.since)
        ]
        self.seen = (*self.seen, *(one.id for one in own_comments))[-KEPT_IDS:]
        wordings = (text.split(), " ".join(posts.texts).split())
        same = next((one for one in own_comments if one.text.split() in wordings), None)
        if same is not None and not any(one.marker == pending.marker for one in found):
            return f"{ALREADY_WROTE} {same.url}"
        url = await connection.post(destination, posts, pending.marker, found)
        return f"{SHORTENED if posts.left_out else POSTED} {url}"

    async def _search(self, connection: Connection, destination: Destination) -> Sequence[Comment]:
        """Return the conversation's comments, if the answer or a part of it may be among them."""
        pending = self._pending
        if not (self._in_doubt or pending.may_have_written):
            return ()
        try:
            return await connection.comments(destination, pending.since)
        except PostFailed as failure:
            if self._in_doubt or failure.kind == "outage":
                raise
            return ()  # the token may be allowed to write and not to read
