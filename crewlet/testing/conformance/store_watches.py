"""Cases for watches of the coordination store.

A watch reports writes in their order: a client that has heard of one has heard of all before it.
"""

import asyncio
import functools
from collections.abc import Callable
from typing import Final

from crewlet.broker.coordination.store import LEASES, LEDGER, Entry, Store
from crewlet.errors import StoreUnavailable
from crewlet.testing.conformance.harness import SOON_S, Harness, Table, now, raises

CASES: Final = Table()


class Listener:
    """The entries that a watch reported, in order."""

    def __init__(self) -> None:
        self.entries: list[Entry] = []

    def hear(self, entry: Entry) -> None:
        self.entries.append(entry)

    @property
    def pairs(self) -> list[tuple[str, bytes]]:
        """The last part of each entry's key, and its value."""
        return [(entry.key.rpartition(".")[2], entry.value) for entry in self.entries]

    def has(self, key: str, value: bytes) -> bool:
        return key in self.last and self.last[key].value == value

    @property
    def last(self) -> dict[str, Entry]:
        return {entry.key: entry for entry in self.entries}


@CASES.case()
async def a_watch_hears_what_is_there_then_what_is_written(harness: Harness) -> None:
    store = await _store(harness)
    name = harness.name()
    for key, value in (("b", b"1"), ("a", b"2"), ("b", b"3")):
        await store.put(LEASES, f"{name}.{key}", value)
    listener = Listener()
    watch = await store.watch(LEASES, f"{name}.", listener.hear)
    assert listener.pairs == [("a", b"2"), ("b", b"3")]
    revision = await store.put(LEASES, f"{name}.c", b"4")
    await store.update(LEASES, f"{name}.c", b"5", revision)
    await store.delete(LEASES, f"{name}.a")
    await _until(lambda: len(listener.entries) == 5)
    assert listener.pairs[2:] == [("c", b"4"), ("c", b"5"), ("a", b"")]
    assert [entry.gone for entry in listener.entries] == [False] * 4 + [True]
    revisions = [entry.revision for entry in listener.entries]
    assert revisions == sorted(set(revisions))
    assert revisions[2] == revision
    await watch.close()


@CASES.case()
async def a_watch_hears_of_no_key_that_was_deleted_before(harness: Harness) -> None:
    store = await _store(harness)
    name = harness.name()
    await store.put(LEASES, f"{name}.a", b"1")
    await store.delete(LEASES, f"{name}.a")
    await store.put(LEASES, f"{name}.b", b"2")
    listener = Listener()
    watch = await store.watch(LEASES, f"{name}.", listener.hear)
    assert listener.pairs == [("b", b"2")]
    await store.create(LEASES, f"{name}.a", b"3")
    await _until(lambda: len(listener.entries) == 2)
    assert listener.pairs == [("b", b"2"), ("a", b"3")]
    await watch.close()


@CASES.case()
async def a_watch_of_nothing_begins_at_once(harness: Harness) -> None:
    store = await _store(harness)
    name = harness.name()
    listener = Listener()
    watch = await store.watch(LEASES, f"{name}.", listener.hear)
    assert listener.entries == []
    await store.put(LEASES, f"{name}.a", b"")
    await _until(lambda: listener.pairs == [("a", b"")])
    await watch.close()


@CASES.case()
async def a_watch_hears_its_bucket_and_its_prefix_only(harness: Harness) -> None:
    store = await _store(harness)
    name = harness.name()
    listener = Listener()
    partial_prefix = Listener()
    no_prefix = Listener()
    watches = [
        await store.watch(LEASES, f"{name}.", listener.hear),
        await store.watch(LEASES, f"{name}.o", partial_prefix.hear),
        await store.watch(LEASES, "", no_prefix.hear),
    ]
    await store.put(LEDGER, f"{name}.one", b"ledger")
    await store.put(LEASES, f"{name}-sibling.one", b"1")
    await store.put(LEASES, f"{name}.two", b"2")
    await store.put(LEASES, f"{name}.one", b"3")
    await _until(lambda: len(listener.entries) == 2 and len(partial_prefix.entries) == 1)
    assert listener.pairs == [("two", b"2"), ("one", b"3")]
    assert partial_prefix.pairs == [("one", b"3")]
    await _until(lambda: f"{name}.one" in no_prefix.last)
    heard = [entry for entry in no_prefix.entries if entry.key.startswith(name)]
    assert [entry.value for entry in heard] == [b"1", b"2", b"3"]
    for watch in watches:
        await watch.close()


@CASES.case()
async def a_closed_watch_hears_nothing(harness: Harness) -> None:
    store = await _store(harness)
    peer = await _store(harness)
    name = harness.name()
    closed = Listener()
    control = Listener()
    watch = await store.watch(LEASES, f"{name}.", closed.hear)
    other = await peer.watch(LEASES, f"{name}.", control.hear)
    await store.put(LEASES, f"{name}.a", b"1")
    await _until(lambda: len(closed.entries) == 1 and len(control.entries) == 1)
    writing = asyncio.ensure_future(store.put(LEASES, f"{name}.b", b"2"))
    await watch.close()
    heard = len(closed.entries)
    await writing
    await watch.close()
    await store.put(LEASES, f"{name}.c", b"3")
    await _until(lambda: len(control.entries) == 3)
    assert len(closed.entries) == heard
    await other.close()


@CASES.case()
async def every_watcher_hears_the_same(harness: Harness) -> None:
    stores = [await _store(harness) for _ in range(3)]
    name = harness.name()
    listeners = [Listener() for _ in range(3)]
    watches = [
        await store.watch(LEASES, f"{name}.", listener.hear)
        for store, listener in zip(stores, listeners, strict=True)
    ]
    await asyncio.gather(
        *(stores[n % 3].put(LEASES, f"{name}.{n % 7}", b"%d" % n) for n in range(60))
    )
    await _until(lambda: all(len(listener.entries) == 60 for listener in listeners))
    assert listeners[0].entries == listeners[1].entries == listeners[2].entries
    for watch in watches:
        await watch.close()


class View:
    """A node's view of sessions and seats. Each seat is acquired under a session."""

    def __init__(self) -> None:
        self.sessions: dict[str, int] = {}
        self.seats: dict[str, int] = {}
        self.has_initial_entries = False

    def hear(self, entry: Entry) -> None:
        kind, node = entry.key.rsplit(".", 2)[1:]
        {"session": self.sessions, "seat": self.seats}[kind][node] = int(entry.value)
        assert not self.has_initial_entries or self.is_consistent, f"{entry.key} before its session"

    @property
    def is_consistent(self) -> bool:
        """Whether the view has, for each seat, the session that was written before it."""
        return all(self.sessions.get(node, -1) >= taken for node, taken in self.seats.items())


@CASES.case()
async def whoever_hears_of_a_write_has_heard_of_those_before(harness: Harness) -> None:
    stores = [await _store(harness) for _ in range(2)]
    name = harness.name()
    views = [View() for _ in range(4)]
    nodes = 6
    rounds = 12
    problems: list[str] = []

    async def work(store: Store, node: str) -> None:
        for round in range(rounds):
            await store.put(LEASES, f"{name}.session.{node}", b"%d" % round)
            await store.put(LEASES, f"{name}.seat.{node}", b"%d" % round)

    def on_entry(view: View, entry: Entry) -> None:
        try:
            view.hear(entry)
        except AssertionError as error:
            problems.append(str(error))

    working = asyncio.gather(*(work(stores[n % 2], f"n{n}") for n in range(nodes)))
    watches = []
    for n, view in enumerate(views):
        await asyncio.sleep(0.005)
        hear = functools.partial(on_entry, view)
        watches.append(await stores[n % 2].watch(LEASES, f"{name}.", hear))
        view.has_initial_entries = True
        assert view.is_consistent
    await working
    last = {f"n{n}": rounds - 1 for n in range(nodes)}
    await _until(lambda: all(view.seats == last for view in views))
    assert not problems
    for watch in watches:
        await watch.close()


@CASES.case()
async def a_listener_that_raises_is_told_the_next_all_the_same(harness: Harness) -> None:
    store = await _store(harness)
    name = harness.name()
    listener = Listener()

    def hear(entry: Entry) -> None:
        listener.hear(entry)
        raise RuntimeError("a listener's own fault")

    await store.put(LEASES, f"{name}.a", b"1")
    watch = await store.watch(LEASES, f"{name}.", hear)
    await store.put(LEASES, f"{name}.b", b"2")
    await _until(lambda: listener.pairs == [("a", b"1"), ("b", b"2")])
    await watch.close()


@CASES.case()
async def a_client_that_leaves_hears_nothing_and_watches_nothing(harness: Harness) -> None:
    leaving = await harness.client()
    staying = await _store(harness)
    name = harness.name()
    left = Listener()
    control = Listener()
    watch = await leaving.store.watch(LEASES, f"{name}.", left.hear)
    other = await staying.watch(LEASES, f"{name}.", control.hear)
    await leaving.stop()
    await staying.put(LEASES, f"{name}.a", b"1")
    await _until(lambda: len(control.entries) == 1)
    await asyncio.sleep(harness.quiet_s)
    assert left.entries == []
    await watch.close()
    async with raises(StoreUnavailable):
        await leaving.store.watch(LEASES, f"{name}.", left.hear)
    await other.close()


@CASES.case()
async def a_prefix_that_no_key_has_is_refused(harness: Harness) -> None:
    store = await _store(harness)
    for bad in ("a..b", ".a", "*", ">", "a b", "a.>"):
        async with raises(ValueError):
            await store.watch(LEASES, bad, Listener().hear)


@CASES.case(needs="restart")
async def a_watch_outlives_the_broker_and_hears_what_it_missed(harness: Harness) -> None:
    store = await _store(harness)
    peer = await _store(harness)
    name = harness.name()
    listener = Listener()
    for key in ("a", "b", "c"):
        await store.put(LEASES, f"{name}.{key}", b"1")
    watch = await store.watch(LEASES, f"{name}.", listener.hear)
    for value in (b"once", b"twice"):
        await harness.restart()
        await _put_until_stored(peer, f"{name}.a", value)
        await _put_until_stored(peer, f"{name}.d", value)
        await _until(functools.partial(listener.has, f"{name}.d", value))
        assert listener.last[f"{name}.a"].value == value
        assert listener.last[f"{name}.b"].value == b"1"
    await peer.delete(LEASES, f"{name}.b")
    await _until(lambda: listener.last[f"{name}.b"].gone)
    _assert_never_older(listener)
    await watch.close()


def _assert_never_older(listener: Listener) -> None:
    last: dict[str, int] = {}
    for entry in listener.entries:
        assert entry.revision >= last.get(entry.key, 0), f"{entry.key} became older"
        last[entry.key] = entry.revision


async def _put_until_stored(store: Store, key: str, value: bytes) -> None:
    """Repeat a put until the broker is back."""
    deadline = now() + SOON_S
    while True:
        try:
            await store.put(LEASES, key, value)
            return
        except StoreUnavailable:
            assert now() < deadline, "the store did not come back"
            await asyncio.sleep(0.05)


async def _until(condition: Callable[[], bool]) -> None:
    deadline = now() + SOON_S
    while not condition():
        assert now() < deadline, "the watch did not report it in time"
        await asyncio.sleep(0.01)


async def _store(harness: Harness) -> Store:
    return (await harness.client()).store
