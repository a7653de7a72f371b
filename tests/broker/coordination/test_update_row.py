"""`update_row`: conflicts, the limit on tries, and unknown results."""

import asyncio

import pytest

from crewlet.broker.coordination.store import CONFIG, Entry, Updated, update_row
from crewlet.errors import StoreUnavailable
from tests.broker.coordination.stores import both, run


def increment(entry):
    return (0 if entry is None else int(entry.value)) + 1, True


def update(store, change=increment, tries=3, **more):
    return update_row(store, CONFIG, "n", change, tries=tries, what="the counter", **more)


class Spy:
    """Wraps a store, lists its calls and runs `after[verb]` after each one."""

    def __init__(self, store, **after):
        self.store, self.after, self.calls = store, after, []

    def __getattr__(self, verb):
        async def call(*args):
            self.calls.append(verb)
            result = await getattr(self.store, verb)(*args)
            if verb in self.after:
                await self.after[verb]()
            return result

        return call


@pytest.mark.real
@both
def test_concurrent_updates_are_all_applied(kind, tmp_path):
    async def play(one, two):
        results = await asyncio.gather(*(update(store, tries=6) for store in (one, two) * 3))
        assert sorted(result.value for result in results) == [1, 2, 3, 4, 5, 6]
        entry = await one.get(CONFIG, "n")
        assert entry.value == b"6"
        assert Updated(6, entry.revision, written=True) in results

    run(kind, tmp_path, play)


def test_an_unchanged_row_is_not_written(tmp_path):
    async def play(one, _):
        spy = Spy(one)
        assert await update(spy, lambda _: (7, False)) == Updated(7, 0, written=False)
        revision = await one.put(CONFIG, "n", b"1")
        assert await update(spy, lambda _: (7, False)) == Updated(7, revision, written=False)
        assert spy.calls == ["get", "get"]

    run("memory", tmp_path, play)


def test_a_known_row_replaces_only_the_first_read(tmp_path):
    async def play(one, _):
        spy = Spy(one)
        stale = Entry("n", b"1", (await update(spy, known=None)).revision)
        assert (await update(spy, known=stale)).value == 2
        assert (await update(spy, known=stale)).value == 3
        assert spy.calls == ["create", "update", "update", "get", "update"]

    run("memory", tmp_path, play)


def test_too_many_conflicts_raise_store_unavailable(tmp_path):
    async def play(one, two):
        spy = Spy(one, get=lambda: two.put(CONFIG, "n", b"0"))
        with pytest.raises(StoreUnavailable, match="could not update the counter: too many"):
            await update(spy)
        assert spy.calls.count("get") == 3
        assert (await one.get(CONFIG, "n")).value == b"0"

    run("memory", tmp_path, play)


def test_a_write_with_an_unknown_result_is_not_repeated(tmp_path):
    async def lose_the_reply():
        raise StoreUnavailable("no reply")

    async def play(one, _):
        with pytest.raises(StoreUnavailable, match="no reply"):
            await update(Spy(one, create=lose_the_reply))
        assert (await one.get(CONFIG, "n")).value == b"1"

    run("memory", tmp_path, play)
