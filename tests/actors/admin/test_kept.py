"""Calls that share a kept connection, from threads and from event loops."""

import asyncio
import gc
import os
import pickle
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from msgspec import Struct

from actors.admin import AdminClient, CallFailed, NoAnswer, NotRunning, Verb, connection, endpoint
from actors.admin.kept import KeptClient
from tests.actors.admin.served import Verbs, served
from tests.end_to_end.harness import until

pytestmark = pytest.mark.real

WAIT_S = 30


class Echo(Struct):
    text: str = ""
    among: int = 1
    """The reply waits until this many calls have arrived."""


class Echoing(Verbs):
    def __init__(self):
        super().__init__()
        self.connections = []
        self._all_here = asyncio.Event()

    async def echo(self, args, caller):
        self.connections.append(caller.connection)
        if args.among > 1:
            if len(self.connections) >= args.among:
                self._all_here.set()
            await self._all_here.wait()
        yield args.text

    def table(self):
        return super().table() | {"echo": Verb(Echo, self.echo)}


def in_threads(client, *calls):
    with ThreadPoolExecutor(len(calls)) as pool:
        return list(pool.map(lambda call: client.ask(*call), calls))


def on_a_loop(client, *calls):
    async def main():
        return await asyncio.gather(*(client.aask(*call) for call in calls))

    return asyncio.run(main())


@pytest.fixture(params=[in_threads, on_a_loop])
def at_once(request):
    """Makes the calls together, and returns the rows of each."""
    return request.param


@pytest.fixture
def verbs():
    return Echoing()


@pytest.fixture
def node(tmp_path, verbs):
    with served(tmp_path, verbs.table()) as node:
        yield node


@pytest.fixture
def client(node):
    return KeptClient(node.data_dir)


def echo(client, text="a"):
    return list(client.ask("echo", {"text": text}, WAIT_S))


@pytest.mark.certifies(2900)
def test_calls_at_once_share_a_connection_and_each_gets_its_own_reply(client, verbs, at_once):
    texts = [f"{number}\n" * (300_000 if number % 20 == 0 else 1) for number in range(60)]
    calls = [("echo", {"text": text, "among": len(texts)}, WAIT_S) for text in texts]
    assert [list(rows) for rows in at_once(client, *calls)] == [[text] for text in texts]
    assert len(set(verbs.connections)) == 1


def test_threads_that_come_and_go_all_find_a_reader(client, verbs):
    texts = [str(number) for number in range(1000)]
    with ThreadPoolExecutor(8) as pool:
        assert list(pool.map(lambda text: echo(client, text), texts)) == [[one] for one in texts]
    assert len(set(verbs.connections)) == 1


def test_a_failure_or_a_timeout_ends_only_its_own_call(client, verbs, at_once):
    late, refused, unknown, good = at_once(
        client,
        ("follow", {}, 0.0),
        ("refuse", {}, WAIT_S),
        ("dance", {}, WAIT_S),
        ("count", {"to": 2}, WAIT_S),
    )
    with pytest.raises(NoAnswer, match="did not answer"):
        list(late)
    assert next(refused) == {"number": 1}
    with pytest.raises(CallFailed, match="no seat of this handle"):
        next(refused)
    with pytest.raises(CallFailed, match="no verb 'dance'"):
        list(unknown)
    assert len(list(good)) == 2


@pytest.mark.certifies(1633)
def test_a_cancelled_call_ends_on_the_node_while_the_others_go_on(client, verbs):
    async def main():
        staying = asyncio.create_task(client.aask("echo", {"text": "a", "among": 2}, WAIT_S))
        leaving = asyncio.create_task(client.aask("slow", {}, WAIT_S))
        assert await asyncio.to_thread(verbs.started.wait, WAIT_S)
        leaving.cancel()
        assert await asyncio.to_thread(verbs.closed.wait, WAIT_S)
        await client.aask("echo", {"among": 2}, WAIT_S)
        assert list(await staying) == ["a"]
        assert len(asyncio.all_tasks()) == 1

    asyncio.run(main())
    assert len(set(verbs.connections)) == 1


def test_the_first_call_after_a_restart_reaches_the_new_node(tmp_path, verbs):
    client = KeptClient(tmp_path)
    with asyncio.Runner() as runner:
        for _ in range(2):
            with served(tmp_path, verbs.table()):
                assert echo(client) == ["a"]
                assert list(runner.run(client.aask("echo", {"text": "b"}, WAIT_S))) == ["b"]
    with pytest.raises(NotRunning):
        echo(client)


def test_a_stop_ends_followers_at_once_and_lets_other_calls_finish(node, client, verbs):
    with ThreadPoolExecutor(3) as pool:
        following = pool.submit(client.ask, "follow", {}, WAIT_S)
        finishing = pool.submit(client.ask, "echo", {"text": "a", "among": 2}, WAIT_S)
        until(lambda: verbs.started.is_set() and verbs.connections)
        pool.submit(node.stop)
        assert list(following.result()) == [{"type": "first"}]
        node.loop.call_soon_threadsafe(verbs._all_here.set)
        assert list(finishing.result()) == ["a"]


@pytest.mark.certifies(2901)
def test_waiting_callers_leave_room_for_commands(node, client, monkeypatch):
    monkeypatch.setattr(endpoint, "MAX_CONNECTIONS", 8)
    plain = AdminClient(node.data_dir)
    followers = [plain.call("follow") for _ in range(7)]
    assert [next(one) for one in followers] == [{"type": "first"}] * 7
    with pytest.raises(CallFailed, match="waiting callers"):
        echo(client)
    until(lambda: len(node.endpoint._running) == 7)
    assert len(list(plain.call("count", {"to": 1}))) == 1


@pytest.mark.certifies(2901)
def test_an_idle_connection_gives_up_its_place(node, monkeypatch):
    monkeypatch.setattr(endpoint, "MAX_CONNECTIONS", 8)
    clients = [KeptClient(node.data_dir) for _ in range(12)]
    for client in clients * 2:
        assert echo(client) == ["a"]
        until(lambda: len(node.endpoint._running) <= 7)


@pytest.mark.parametrize("limit", ["MAX_CALLS", "MAX_CALLS_BYTES"])
def test_calls_beyond_the_limit_are_refused(client, monkeypatch, limit):
    monkeypatch.setattr(connection, limit, 1)
    first, second = on_a_loop(client, *[("echo", {"text": "a"}, WAIT_S)] * 2)
    assert list(first) == ["a"]
    with pytest.raises(CallFailed, match="running already"):
        list(second)
    assert echo(client) == ["a"]


def test_a_copy_opens_its_own_connection_and_a_dropped_client_closes_it(node, client, verbs):
    echo(client)
    echo(pickle.loads(pickle.dumps(client)))
    assert len(set(verbs.connections)) == 2
    until(lambda: len(node.endpoint._running) == 1)


@pytest.mark.filterwarnings("ignore:unclosed:ResourceWarning")
def test_a_loop_that_is_dropped_without_closing_takes_its_connection_along(node, client):
    for _ in range(3):
        rows = asyncio.new_event_loop().run_until_complete(client.aask("echo", {}, WAIT_S))
        assert list(rows) == [""]
    gc.collect()
    until(lambda: not node.endpoint._running)


def test_a_signal_handler_can_call_while_its_thread_waits(client, verbs):
    def signal_when_waiting():
        until(lambda: verbs.connections)
        signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1)

    before = signal.signal(signal.SIGUSR1, lambda *_: list(client.ask("echo", {"among": 2}, 5)))
    try:
        with ThreadPoolExecutor(1) as pool:
            pool.submit(signal_when_waiting)
            assert list(client.ask("echo", {"text": "a", "among": 2}, WAIT_S)) == ["a"]
    finally:
        signal.signal(signal.SIGUSR1, before)


FORKING_NODE = """
import asyncio, os, pathlib, sys, msgspec
from actors.admin import Endpoint, Verb

class Nothing(msgspec.Struct): ...

async def die(args, caller):
    if os.fork() == 0:
        os.read(0, 1)
        os._exit(0)
    os.kill(os.getpid(), 9)
    yield

async def main():
    await Endpoint(pathlib.Path(sys.argv[1]), {"die": Verb(Nothing, die)}).start()
    print(flush=True)
    await asyncio.Event().wait()

asyncio.run(main())
"""


@pytest.mark.certifies(1454)
def test_a_call_notices_a_killed_node_whose_forked_child_lives(tmp_path, at_once):
    command = [sys.executable, "-c", FORKING_NODE, os.fspath(tmp_path)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as node:
        node.stdout.readline()
        (rows,) = at_once(KeptClient(tmp_path), ("die", {}, WAIT_S))
        with pytest.raises(NoAnswer, match="died"):
            list(rows)
