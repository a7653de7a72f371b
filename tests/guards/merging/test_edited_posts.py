"""A post or an edit on a forge is a new comment, which no crash loses and no poll invents."""

from unittest.mock import AsyncMock, Mock

import pytest

from crewlet.broker.memory import MemoryBroker
from crewlet.company.sections.forge import address_of
from crewlet.errors import StoreUnavailable
from crewlet.features.landing.forge import links, posts
from crewlet.features.landing.forge.copying import sender_of
from crewlet.features.landing.forge.intake import reading
from crewlet.features.landing.forge.intake.poll_context import UNNAMED, PollContext
from crewlet.features.landing.forge.intake.reading import Intake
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


@pytest.mark.parametrize(
    ("facts", "writers"),
    [
        ({}, {UNNAMED: 300, "ada": 300}),
        ({"is_new": True}, {"ada": 100}),
        ({"edits": {}}, {}),
        ({"edits": {"bob": 200}}, {"bob": 200}),
        ({"edits": {"bob": 200}, "is_new": True}, {"ada": 100, "bob": 200}),
        ({"is_guest": True}, {"ada": 300}),
        ({"may_be_edited": False}, {"ada": 300}),
        ({"may_be_edited": False, "kind": "pull_request"}, {UNNAMED: 300, "ada": 300}),
    ],
)
@virtual
async def test_a_description_is_anyones_only_if_the_forge_names_no_editor(facts, writers):
    forge = AsyncMock()
    forge.description_edits.return_value = facts.get("edits")
    forge.may_be_edited.return_value = facts.get("may_be_edited", True)
    intake = Mock(_forge=forge)
    intake._context.people.author().guest = "is_guest" in facts
    payload = {"action": "opened", "sender": {"login": "ada"}, facts.get("kind", "issue"): {}}
    opening = Delivery("o", 100, "issues", payload)
    thread = Mock(issue={"updated_at": at(300)}, history=[], is_new=lambda _: "is_new" in facts)
    assert await Intake._writers_of(intake, thread, opening) == writers


@pytest.mark.parametrize(
    ("action", "text", "edits", "editors"),
    [
        ("created", "Stop", None, []),
        ("edited", "", None, []),
        ("edited", "Stop", {"ada": 1}, []),
        ("edited", "Stop", {"ada": 1, "bob": 2}, ["bob"]),
        ("edited", "Stop", None, [UNNAMED]),
    ],
)
@virtual
async def test_an_edited_post_is_also_the_words_of_its_other_editors(action, text, edits, editors):
    context = AsyncMock(keys_by=Mock(return_value={}))
    context.forge.post_edits.return_value = edits
    edited = post(text, action=action)
    edited.payload["sender"] = {"login": "ada"}
    assert await PollContext.record_editors(context, edited, item=Mock()) is bool(editors)
    assert [sender_of(one.args[0]) for one in context.record_edit.await_args_list] == editors


@virtual
async def test_the_posts_that_were_copied_before_a_failure_are_not_copied_again(monkeypatch):
    monkeypatch.setattr(reading, "_is_open", lambda item: True)
    monkeypatch.setattr(reading, "ENTRIES_PER_SAVE", 0)
    intake = AsyncMock(_context=AsyncMock(ages=Mock(on_forge=900)))
    intake._links.of_item.return_value.quoted = None
    intake._links.digests.return_value = {}
    intake._copy.side_effect = [None, StoreUnavailable("down")]
    thread = [post("Fine", id="a"), post("Stop", id="b")]
    with pytest.raises(StoreUnavailable):
        await Intake._copy_unread(intake, Mock(), thread, Mock())
    assert news(intake._links.add_digests.await_args.args[-1], *thread) == ["b"]
