"""Finds the edited posts of an issue or a pull request, by comparing them with their last wording.

Times alone do not show an edit. Gitea does not list a thread as changed after one, so the poller's
cursor may have passed it. And a push gives a comment on a line a new time without new words.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Final

import msgspec
from msgspec import Struct

from crewlet.agents.log_store import digest_of
from crewlet.broker.coordination.store import Store
from crewlet.features.forge.links import LINKS
from crewlet.features.polling.deliveries import AT_ONCE_S, EDITED_AT, Delivery, seconds
from crewlet.features.polling.other_posts import OTHER_POSTS
from crewlet.sources import fields
from crewlet.sources.fields import Payload

MAX_POSTS: Final = 2000
"""Of one thread, whose wordings are kept. Only their times show the edits of older ones."""


class Wording(Struct, frozen=True, array_like=True):
    digest: str
    changed_at: float


class _Text(Struct, frozen=True):
    """What a person can edit: a comment, a review's text, or one of its lines."""

    id: str
    post: Payload
    delivery: Delivery

    @property
    def wording(self) -> Wording:
        text = fields.text(self.post, "body").encode(errors="replace")
        return Wording(digest_of(text)[:16], seconds(self.post, "updated_at"))

    @property
    def looks_edited(self) -> bool:
        if self.post.get("is_outdated") or self.post.get("state") == "dismissed":
            return False
        is_later = self.wording.changed_at > self.delivery.at + AT_ONCE_S
        return is_later or self.delivery.payload["action"] == "edited"

    def as_edit(self, at: float) -> Delivery:
        """An edit is a new comment. It gives no verdict, and is no part of its review."""
        of_review = dict.fromkeys(("state", "review_id", "pull_request_review_id"))
        edit = {"action": "edited", "comment": {**self.post, **of_review}, "review": None}
        id = f"{self.id}{EDITED_AT}{at:.0f}"
        return Delivery(id, at, self.delivery.event, self.delivery.payload | edit)


async def take_edits(
    store: Store,
    thread: str,
    posts: Sequence[Delivery],
    take: Callable[[Delivery], Awaitable[None]],
    *,
    since: float,
    now: float,
) -> None:
    """Give `take` each edit, perhaps again. Times are the forge's. Raises StoreUnavailable."""
    key = f"wordings.{thread}"
    entry = await store.get(LINKS, key)
    known = msgspec.json.decode(entry.value, type=dict[str, Wording]) if entry else {}
    texts = list(_texts(posts))
    for text in texts:
        news = _news(text, known.get(text.id), now)
        if news is not None and news.at >= since:
            await take(news)
    wordings = {one.id: one.wording for one in texts[-MAX_POSTS:]}
    if wordings and wordings != known:
        await store.put(LINKS, key, msgspec.json.encode(wordings))


def _texts(posts: Sequence[Delivery]) -> Iterator[_Text]:
    for one in posts:
        id = one.id.partition(EDITED_AT)[0]
        post = fields.obj(one.payload, "comment") or fields.obj(one.payload, "review")
        yield _Text(id, post, one)
        for line in fields.items(post, "lines"):
            yield _Text(f"{id}-{line.get('id')}", line, one)


def _news(text: _Text, last: Wording | None, now: float) -> Delivery | None:
    wording = text.wording
    if last is None:
        if text.looks_edited:  # a yes may have come between the post and its edit
            return text.as_edit(wording.changed_at)
        return text.delivery if text.delivery.event in OTHER_POSTS else None
    is_older_read = wording.changed_at < last.changed_at
    if wording.digest == last.digest or is_older_read:
        return None
    # GitHub need not tell when a review was edited. In doubt, the edit is the latest word.
    return text.as_edit(wording.changed_at if wording.changed_at > last.changed_at else now)
