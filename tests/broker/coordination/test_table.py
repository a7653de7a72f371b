"""`StoreTable`: keys, conflicts, unknown results and unreadable rows."""

import asyncio

import pytest

from crewlet.broker.coordination import table as tables
from crewlet.broker.coordination.store import CONFIG
from crewlet.broker.coordination.table import MAX_CHANGE_TRIES, ChangeResult, Row, StoreTable
from crewlet.broker.coordination.unreadable import UnreadableRow, still_unreadable
from crewlet.errors import StoreUnavailable
from tests.broker.coordination.stores import both, run


@pytest.fixture(autouse=True)
def own_registry(monkeypatch):
    monkeypatch.setattr(tables, "TABLES", [])


def table(layout="{name}"):
    return StoreTable(CONFIG, layout, int, until="the test ends", erasure="no_text")


def update(store, change=lambda count: count + 1, **more):
    return table().change(store, "n", change, 0, **more)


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
        results = await asyncio.gather(*(update(store) for store in (one, two) * 3))
        assert sorted(result.value for result in results) == [1, 2, 3, 4, 5, 6]
        entry = await one.get(CONFIG, "n")
        assert entry.value == b"6"
        assert ChangeResult(5, 6, entry.revision, written=True) in results

    run(kind, tmp_path, play)


def test_an_unchanged_row_is_not_written(tmp_path):
    async def play(one, _):
        spy = Spy(one)
        assert await update(spy, lambda same: same) == ChangeResult(0, 0, 0, written=False)
        revision = await one.put(CONFIG, "n", b"1")
        assert await update(spy, lambda _: None) == ChangeResult(1, 1, revision, written=False)
        assert spy.calls == ["get", "get"]

    run("memory", tmp_path, play)


def test_a_known_row_replaces_only_the_first_read(tmp_path):
    async def play(one, _):
        spy = Spy(one)
        stale = Row("n", 1, (await update(spy, known=None)).revision)
        assert (await update(spy, known=stale)).value == 2
        assert (await update(spy, known=stale)).value == 3
        assert spy.calls == ["create", "update", "update", "get", "update"]

    run("memory", tmp_path, play)


def test_too_many_conflicts_raise_store_unavailable(tmp_path):
    async def play(one, two):
        spy = Spy(one, get=lambda: two.put(CONFIG, "n", b"0"))
        with pytest.raises(StoreUnavailable, match="config/n has too many"):
            await update(spy)
        assert spy.calls.count("get") == MAX_CHANGE_TRIES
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


@pytest.mark.parametrize(
    ("layout", "key", "stored"),
    [
        ("active", "", "active"),
        ("{id}", "a", "a"),
        ("due.{handle}.{id}", "a.b", "due.a.b"),
        ("base.{name}", "a.b.c", "base.a.b.c"),
        ("{handle}.tally", "a", "a.tally"),
        ("{handle}.lessons.{id}", "a.b", "a.lessons.b"),
    ],
)
def test_a_key_has_the_variable_tokens_of_its_layout(layout, key, stored):
    rows = table(layout)
    assert (rows.stored_key(key), rows.key_in(stored)) == (stored, key)


def test_tables_of_one_bucket_list_only_their_own_rows(tmp_path):
    wide, lessons, marks = map(table, ("{id}", "{handle}.lessons.{id}", "_open.{handle}.{id}"))

    async def play(store, _):
        for rows, key in ((wide, "a"), (lessons, "a.b"), (marks, "lessons.b")):
            await rows.write(store, key, 1)
        assert await wide.keys(store) == ["a"]
        assert await lessons.keys(store) == await lessons.keys(store, "a.") == ["a.b"]
        assert await marks.keys(store) == ["lessons.b"]

    run("memory", tmp_path, play)


def test_a_table_without_an_age_must_say_what_ends_its_rows():
    with pytest.raises(ValueError, match="never expire"):
        StoreTable(CONFIG, "n", int, erasure="no_text")


def test_a_row_is_reported_until_it_is_mended(tmp_path):
    async def play(store, _):
        await store.put(CONFIG, "n", b'"a secret"')
        with pytest.raises(UnreadableRow, match="config/n") as raised:
            await update(store)
        assert "secret" not in str(raised.value)
        assert await still_unreadable(store) == ("config/n",)
        await store.put(CONFIG, "n", b"1")
        assert await still_unreadable(store) == ()

    run("memory", tmp_path, play)
