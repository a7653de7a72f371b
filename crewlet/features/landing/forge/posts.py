"""Finds the posts of an issue or a pull request that its item lacks. No I/O.

For each post that the item has got, as a copy or in a quote, the node stores a digest of its text.
A post without one is new, and one with another digest was edited.

Times alone would not do. A poll can miss a thread, Gitea does not list a thread as changed after an
edit, and a push gives a comment on a line a new time.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from msgspec import Struct

from crewlet.agents.conversation.log_store import digest_of
from crewlet.features.landing.polling.deliveries import AT_ONCE_S, EDITED_AT, Delivery, seconds
from crewlet.sources import fields
from crewlet.sources.fields import Payload

MAX_POSTS: Final = 3000
"""The most posts of one thread, with those on lines. Their digests share one stored row."""


class PostDigest(Struct, frozen=True, array_like=True):
    digest: str
    changed_at: float


PostDigests = dict[str, PostDigest]
"""By the id of a post."""

_UNREAD_EDIT: Final = PostDigest("", 0.0)
"""Stored for a post that was edited before its first read, so that the edit counts too."""


class Unread(Struct, frozen=True):
    """A post or an edit that the item lacks, and the `digests` to store once it is copied."""

    post: Delivery
    digests: PostDigests


class _Text(Struct, frozen=True):
    """What a person can edit: a comment, a review's text, or one of its lines."""

    id: str
    post: Payload
    delivery: Delivery

    @property
    def post_digest(self) -> PostDigest:
        text = fields.text(self.post, "body").encode(errors="replace")
        return PostDigest(digest_of(text)[:16], seconds(self.post, "updated_at"))

    @property
    def looks_edited(self) -> bool:
        """Whether it was changed after the time of its delivery."""
        if self.post.get("is_outdated") or self.post.get("state") == "dismissed":
            return False
        return self.post_digest.changed_at > self.delivery.at + AT_ONCE_S

    def as_edit(self, at: float) -> Delivery:
        """Return the edit as a comment of its own at the time `at`.

        It gives no verdict, and is no part of its review.
        """
        of_review = dict.fromkeys(("state", "review_id", "pull_request_review_id"))
        edit = {
            "action": "edited",
            "comment": {**self.post, **of_review, "lines": ()},
            "review": None,
        }
        id = f"{self.id}{EDITED_AT}{at:.0f}"
        return Delivery(id, at, self.delivery.event, self.delivery.payload | edit)


def unread(posts: Iterable[Delivery], known: PostDigests, now: float) -> list[Unread]:
    """Return the posts and edits that `known` lacks, oldest first. `now` is the forge's time."""
    found = []
    for post in posts:
        texts = list(_texts(post))
        # A new post that was already edited counts twice: as the post, and as an edit with its own
        # time. An approval may have come between the two, and the edit must end it.
        initial_digests = {
            one.id: _UNREAD_EDIT if one.looks_edited else one.post_digest for one in texts
        }
        if texts[0].id not in known:
            found.append(Unread(post, initial_digests))
        for text in texts:
            last = known.get(text.id, initial_digests[text.id])
            if (at := _edited_at(text.post_digest, last, now)) is not None:
                found.append(Unread(text.as_edit(at), {text.id: text.post_digest}))
    return sorted(found, key=lambda one: one.post.at)


def digests_of(posts: Iterable[Delivery]) -> PostDigests:
    return {text.id: text.post_digest for post in posts for text in _texts(post)}


def merged(known: PostDigests, added: PostDigests) -> PostDigests:
    """Add digests to the known ones. An older one, as from a slower reader, replaces none.

    Those of deleted posts stay, up to a limit.
    """
    later = {
        id: one
        for id, one in added.items()
        if id not in known or one.changed_at >= known[id].changed_at
    }
    return dict([*(known | later).items()][-2 * MAX_POSTS :])


def post_of(one: Delivery) -> Payload:
    """Return the event's comment or review, or an empty payload if it has neither."""
    return fields.obj(one.payload, "comment") or fields.obj(one.payload, "review")


def _texts(post: Delivery) -> Iterator[_Text]:
    id = post.id.partition(EDITED_AT)[0]
    yield _Text(id, post_of(post), post)
    for line in post_of(post).get("lines", ()):
        yield _Text(f"{id}-{line.get('id')}", line, post)


def _edited_at(current: PostDigest, last: PostDigest, now: float) -> float | None:
    """Return when the text was edited, or None if it has not been since `last`."""
    is_older_read = current.changed_at < last.changed_at
    if current.digest == last.digest or is_older_read:
        return None
    # GitHub need not tell when a review was edited. If it does not, it counts as edited just now.
    return current.changed_at if current.changed_at > last.changed_at else now
