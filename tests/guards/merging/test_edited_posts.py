"""A post or an edit on a forge is a new comment, which no crash loses and no poll invents."""

import pytest

from crewlet.broker.memory import MemoryBroker
from crewlet.company.sections.forge import address_of
from crewlet.features.landing.forge import links, posts
from crewlet.features.landing.forge.posts import PostDigest, unread
from crewlet.features.landing.polling.deliveries import Delivery
from tests.features.landing.forge.test_edits import at
from tests.guards.virtual import virtual


def post(body, changed=100, *, id="c", kind="comment", action="created", **more):
    text = {"body": body, "updated_at": at(changed), **more}
    return Delivery(id, 100, "comment", {"action": action, kind: text})


def news(known, *thread):
    found = unread(thread, known, 900)
    for one in found:
        known |= one.digests
    return [one.post.id for one in found]


def test_an_edit_before_the_first_read_is_found_by_its_time():
    assert news({}, post("Stop", 103)) == ["c", "c@103"]
    assert news({}, post("Stop", id="c@100", action="edited")) == ["c@100"]
    for same in (
        post("A", 102),
        post("A", 200, is_outdated=True),
        post("A", 200, state="dismissed"),
    ):
        assert news({}, same) == ["c"]


@pytest.mark.parametrize("kind", ["comment", "review"])
def test_new_words_are_an_edit_even_without_a_new_time(kind):
    known = {}
    for body, changed, found in [
        ("Fine", 100, ["c@100"]),
        ("Stop", 100, ["c@900"]),
        ("Stop", 200, []),
        ("Wait", 300, ["c@300"]),
        ("Stop", 200, []),
    ]:
        assert news(known, post(body, changed, kind=kind, id=f"c@{changed}")) == found


def test_an_edit_is_found_again_if_only_its_post_was_delivered():
    edited = post("Stop", 103)
    first, _ = unread([edited], {}, 900)
    assert news(dict(first.digests), edited) == ["c@103"]


@virtual
async def test_the_store_keeps_the_later_wording_and_the_newest_posts(monkeypatch):
    monkeypatch.setattr(posts, "MAX_POSTS", 1)
    client = MemoryBroker().client("n1")
    await client.start()
    stored = links.LinkStore(client.store)
    thread = address_of("github", "https://github.com/acme/app"), 1
    assert await stored.digests(*thread) is None
    await stored.add_digests(*thread, {})
    assert await stored.digests(*thread) == {}
    for id, digest, changed in [("a", "", 1), ("b", "x", 2), ("b", "y", 2), ("b", "z", 1)]:
        await stored.add_digests(*thread, {id: PostDigest(digest, changed)})
    await stored.add_digests(*thread, {"c": PostDigest("", 0)})
    assert await stored.digests(*thread) == {"b": PostDigest("y", 2), "c": PostDigest("", 0)}
