"""An edit on a forge is a new comment, which no crash loses and no poll invents."""

import pytest

from crewlet.errors import StoreUnavailable
from crewlet.features.forge import edits
from crewlet.features.polling.deliveries import Delivery
from crewlet.features.polling.other_posts import REPLY
from tests.forge.test_edits import Store, at
from tests.guards.virtual import virtual


def post(body, changed=100, *, id="c", event="comment", kind="comment", action="created", **more):
    text = {"body": body, "updated_at": at(changed), **more}
    return Delivery(id, 100, event, {"action": action, kind: text})


async def news(store, *posts, since=0):
    found = []

    async def take(one):
        found.append((one.id, one.payload["comment"]["body"]))

    await edits.take_edits(store, "1", posts, take, since=since, now=900)
    return found


@virtual
async def test_an_edit_before_the_first_read_is_found_by_its_time():
    assert await news(Store(), post("Stop", 103), since=103) == [("c@103", "Stop")]
    assert await news(Store(), post("Stop", action="edited")) == [("c@100", "Stop")]
    assert await news(Store(), post("Stop", event=REPLY)) == [("c", "Stop")]
    assert await news(Store(), post("Stop", 103), since=104) == []
    for same in (
        post("A", 102),
        post("A", 200, is_outdated=True),
        post("A", 200, state="dismissed"),
    ):
        assert await news(Store(), same) == []


@pytest.mark.parametrize("kind", ["comment", "review"])
@virtual
async def test_new_words_are_an_edit_even_without_a_new_time(kind):
    store = Store()
    for body, changed, found in [
        ("Fine", 100, []),
        ("Stop", 100, [("c@900", "Stop")]),
        ("Stop", 200, []),
        ("Wait", 300, [("c@300", "Wait")]),
        ("Stop", 200, []),
    ]:
        assert await news(store, post(body, changed, kind=kind, id=f"c@{changed}")) == found


@virtual
async def test_an_edit_that_could_not_be_delivered_is_found_again():
    async def down(_):
        raise StoreUnavailable("down")

    store = Store()
    await news(store, post("Fine"))
    with pytest.raises(StoreUnavailable):
        await edits.take_edits(store, "1", [post("Stop")], down, since=0, now=900)
    assert await news(store, post("Stop")) == [("c@900", "Stop")]


@virtual
async def test_polls_keep_the_latest_wordings_and_write_only_news(monkeypatch):
    monkeypatch.setattr(edits, "MAX_POSTS", 1)
    store = Store()
    await news(store, post("Fine", id="old"), post("Fine"))
    (written,) = store.values()
    await news(store, post("Fine"))
    await news(store)
    assert store["wordings.1"] is written
    assert await news(store, post("Stop", id="old"), post("Stop")) == [("c@900", "Stop")]
