"""Both clients against node processes, on the socket and over HTTP."""

import asyncio
import os
import signal
import subprocess
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor

import psutil
import pytest

from actors.admin.endpoint import MAX_CONNECTIONS
from crewlet import AsyncClient, Client
from crewlet.client.call import MAX_TASK_BYTES
from crewlet.errors import NodeRefused, PublishUnknown, TaskFailed
from tests.client.nodes import OnNewLoops, serving
from tests.end_to_end.harness import until
from tests.end_to_end.test_web_hosts import kill
from tests.released.checkout import LAST_RELEASE, WITH_ALL_NAMES, checkout, environment

pytestmark = pytest.mark.real

FORKING = """
import asyncio, multiprocessing, os, sys
from crewlet import AsyncClient, Client

client = Client(sys.argv[1], token=os.environ["TOKEN"])
twin = AsyncClient(sys.argv[1], token=os.environ["TOKEN"])

def call(n):
    return client.request("dev", f"a{n}"), asyncio.run(twin.request("dev", f"b{n}"))

call(99)
with multiprocessing.get_context("fork").Pool(3) as pool:
    assert pool.map(call, range(6), 1) == [(f"A{n}", f"B{n}") for n in range(6)]
assert call(6) == ("A6", "B6")
assert "crewlet.node" not in sys.modules
assert ("httpx2" in sys.modules) == sys.argv[1].startswith("http")
"""


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with serving(tmp_path_factory.mktemp("node")) as served:
        yield served


@pytest.fixture(params=["socket", "http"])
def address(request, served):
    return getattr(served, request.param)


@pytest.fixture
def client(kind, address, served):
    return kind(address, token=served.token)


@pytest.fixture
def id():
    return f"wait-{uuid.uuid4()}"


def all_clients(served):
    addresses = (served.socket, served.http)
    return [kind(one, token=served.token) for kind in (Client, OnNewLoops) for one in addresses]


def check_calls(served):
    for number, client in enumerate(all_clients(served)):
        id, text = f"a/b ?ü {number}", f"grün {number}"
        first = client.send("dev", text, id=id, sender="shop", conversation="user:7")
        again = client.send("dev", text, id=id, conversation="user:7")
        with pytest.raises(NodeRefused, match="another text or conversation"):
            client.request("dev", "other", id=id, conversation="user:7")
        with pytest.raises(NodeRefused, match="has no task 'never'"):
            client.answer("dev", "never")
        assert (first.repeated, again.repeated, again.event_id) == (False, True, first.event_id)
        assert client.answer("dev", id) == text.upper()
        assert served.calls(text) == 1
        assert client.answer("dev", client.send("dev", "new").id) == "NEW"
        with pytest.raises(TaskFailed, match="dev gave up: no such order"):
            client.request("dev", "give up")
        for seat in ("devv", "ada"):
            with pytest.raises(NodeRefused, match="agent seats: dev"):
                client.request(seat, "hi")


@pytest.mark.quick
@pytest.mark.certifies(1630, 1631)
def test_an_id_is_one_task_with_its_first_answer(served):
    check_calls(served)


@pytest.mark.certifies(1634, 2524)
@pytest.mark.parametrize(
    ("commit", "said"),
    [(LAST_RELEASE, "protocol 4.*`kill {pid}`"), (WITH_ALL_NAMES, "unknown field `protocol`")],
)
def test_the_socket_of_an_earlier_version_gets_no_task_and_the_next_address_does(
    commit, said, tmp_path, served
):
    with serving(tmp_path / "node", environment(checkout(tmp_path / "code", commit))) as old:
        for kind in (Client, OnNewLoops):
            with pytest.raises(NodeRefused, match=said.format(pid=old.node.process.pid)):
                kind(old.socket).request("dev", "hi")
        assert Client(old.socket, served.socket).request("dev", "hi") == "HI"
        assert old.calls("hi") == 0


@pytest.mark.certifies(1634, 2524)
def test_a_client_of_an_earlier_release_is_served_over_http_only(tmp_path, served):
    code = environment(checkout(tmp_path, WITH_ALL_NAMES))
    program = "from crewlet import Client; print(Client(input(), token=input()).request('dev','a'))"

    def run(address):
        given = f"{address}\n{served.token}\n"
        command = [sys.executable, "-c", program]
        return subprocess.run(command, input=given, env=code, capture_output=True, text=True)

    assert run(served.http).stdout == "A\n"
    assert "this client is of an earlier version" in run(served.socket).stderr


def test_a_dict_and_a_uuid_are_sent_as_a_node_sends_them(client):
    assert client.request("dev", {"paid": True}, sender=uuid.uuid4()) == '{"PAID":TRUE}'


@pytest.mark.certifies(1631)
def test_a_wrong_token_is_refused(kind, served, tmp_path, id):
    viewer = served.new_token(id[:12], "viewer")
    for token in (None, "wrong", served.token[:-4] + "AAAA", viewer):
        with pytest.raises(NodeRefused, match=r"no valid login|needs the role operator") as raised:
            kind(tmp_path, served.http, token=token).request("dev", "hi")
        assert str(token) not in str(raised.value)


def test_a_wrong_port_or_path_is_refused_with_the_remedy(kind, served):
    for url in (served.node.url, f"{served.http}/api"):
        with pytest.raises(NodeRefused, match="use the address of the dashboard"):
            kind(url, token=served.token).request("dev", "hi")


def test_the_largest_task_arrives_and_http_names_its_limit(kind, served):
    text = "x" * (MAX_TASK_BYTES - 100)
    assert kind(served.socket).request("dev", text) == "X" * 80
    for size in (70_000, len(text)):
        with pytest.raises(NodeRefused, match="at most 65536 bytes"):
            kind(served.http, token=served.token).request("dev", text[:size], timeout_s=30)


def test_the_id_of_a_timeout_waits_again(client, served, id):
    sent = client.send("dev", id)
    with pytest.raises((TimeoutError, PublishUnknown)) as raised:
        client.answer("dev", sent.id, timeout_s=0.3)
    served.end_wait(id)
    assert client.answer("dev", raised.value.id, timeout_s=float("inf")) == id.upper()
    assert served.calls(id) == 1


@pytest.mark.certifies(1633)
def test_a_cancelled_call_closes_its_connection_and_leaves_its_task(address, served, id):
    async def main():
        client = AsyncClient(address, token=served.token)
        before = psutil.Process().num_fds()
        call = asyncio.create_task(client.request("dev", id, id=id))
        await asyncio.to_thread(until, lambda: served.calls(id))
        call.cancel()
        with pytest.raises(asyncio.CancelledError):
            await call
        await asyncio.to_thread(until, lambda: psutil.Process().num_fds() <= before)
        served.end_wait(id)
        return await client.answer("dev", id)

    assert asyncio.run(main()) == id.upper()
    assert served.calls(id) == 1


@pytest.mark.certifies(1633)
def test_a_client_that_was_used_before_a_fork_works_on_both_sides(address, served):
    command = [sys.executable, "-c", FORKING, address]
    subprocess.run(command, env={**os.environ, "TOKEN": served.token}, check=True)


@pytest.mark.long
@pytest.mark.certifies(1632, 1633)
def test_16_threads_on_one_token_get_all_their_answers(served):
    client = Client(served.http, token=served.new_token("threads"))
    texts = [f"thread {number}" for number in range(210)]
    with ThreadPoolExecutor(16) as pool:
        answers = list(pool.map(lambda text: client.request("dev", text), texts))
    assert answers == [text.upper() for text in texts]
    assert {served.calls(text) for text in texts} == {1}


@pytest.mark.long
def test_more_calls_than_the_socket_serves_get_all_their_answers(served):
    texts = [f"many {number}" for number in range(1100)]

    async def main():
        client = AsyncClient(served.socket)
        return await asyncio.gather(*(client.request("dev", text) for text in texts))

    assert asyncio.run(main()) == [text.upper() for text in texts]


@pytest.mark.long
@pytest.mark.certifies(2900, 2901)
def test_more_waiting_callers_than_connections_leave_the_commands_working(tmp_path):
    callers = MAX_CONNECTIONS + 1
    with ThreadPoolExecutor(callers) as pool, serving(tmp_path) as served:
        served.node.call("seat.pause", handle="dev")
        client = Client(served.socket)
        calls = [pool.submit(client.request, "dev", f"t{n}") for n in range(callers)]
        until(lambda: served.node.call("seat.show", handle="dev")[0]["waiting"] == callers)
        served.node.call("seat.resume", handle="dev")
        assert [call.result() for call in calls] == [f"T{n}" for n in range(callers)]


def test_a_frozen_node_does_not_hold_a_call(client, address, served, id):
    served.end_wait(id)
    served.node.process.send_signal(signal.SIGSTOP)
    try:
        with pytest.raises(PublishUnknown, match=str(address)) as raised:
            client.request("dev", id, timeout_s=0.1)
    finally:
        served.node.process.send_signal(signal.SIGCONT)
    assert client.request("dev", id, id=raised.value.id) == id.upper()
    assert served.calls(id) == 1


@pytest.mark.long
@pytest.mark.certifies(1630)
@pytest.mark.parametrize("end", [kill, lambda node: node.stop()], ids=["kill", "drain"])
def test_a_wait_outlasts_a_restart_of_the_only_node(tmp_path, end):
    with ThreadPoolExecutor(4) as pool, serving(tmp_path) as served:
        clients = all_clients(served)
        assert [client.request("dev", "hi") for client in clients] == ["HI"] * 4
        served.node.call("seat.pause", handle="dev")
        calls = [pool.submit(one.request, "dev", "late", timeout_s=200) for one in clients]
        until(lambda: served.node.call("seat.show", handle="dev")[0]["waiting"] == 4)
        end(served.node)
        served.start()
        served.node.call("seat.resume", handle="dev")
        assert [call.result() for call in calls] == ["LATE"] * 4
        assert served.calls("late") == 4
