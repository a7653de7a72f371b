"""Plain handlers that use their thread's event loop, as the `run_sync` of frameworks does."""

import asyncio
import functools
import multiprocessing
import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress

import httpx2
import psutil
import pytest
from handler_turns import a_turn
from structlog.testing import capture_logs

from crewlet.handlers import wrap
from crewlet.turn import Ack
from crewlet.turns.contract.outcomes import outcome_of
from tests.doubles import Vendor

pytestmark = [pytest.mark.real, pytest.mark.quick]


def thread_loop():
    with suppress(RuntimeError):
        if not (loop := asyncio.get_event_loop()).is_closed():
            return loop
    asyncio.set_event_loop(loop := asyncio.new_event_loop())
    return loop


def run_sync(awaitable):
    return thread_loop().run_until_complete(awaitable)


def play(handler, seat="dev"):
    outcome = outcome_of(asyncio.run(handler(a_turn(seat=seat))))
    assert isinstance(outcome, Ack), outcome
    return outcome.answer


def noting(loops):
    return wrap(lambda turn: loops.append(run_sync(asyncio.sleep(0, thread_loop()))))


@pytest.mark.certifies(1721)
def test_two_handlers_share_a_kept_connection_and_leave_no_files():
    client = httpx2.AsyncClient(trust_env=False, verify=False)

    def ask(turn):
        return run_sync(client.get(f"{vendor.url}/v1/models")).status_code

    with Vendor("").serving() as vendor:
        handlers, files = [wrap(ask), wrap(ask)], []
        for handler in handlers * 10:
            assert play(handler) == "200"
            files.append(psutil.Process().num_fds())
        play(wrap(lambda turn: run_sync(client.aclose())))
    assert min(files[10:]) <= files[0]


def overlap(handler, first, second, inside):
    """The handler must call what `inside` has, so that the second turn runs within the first."""
    with ThreadPoolExecutor(1) as pool:
        inside.append(lambda: pool.submit(play, handler, second).result())
        play(handler, first)


@pytest.mark.certifies(1721)
def test_seats_whose_turns_overlap_keep_the_loops_of_their_own_connections():
    clients = {seat: httpx2.AsyncClient(trust_env=False, verify=False) for seat in "ab"}
    inside = []

    def ask(turn):
        if inside:
            inside.pop()()
        return run_sync(clients[turn.seat.handle].get(f"{vendor.url}/v1/models")).status_code

    with Vendor("").serving() as vendor:
        handler = wrap(ask)
        for first, second in ["ab", "ba", "ba", "ab"]:
            overlap(handler, first, second, inside)
            play(handler, second)
        assert vendor.connections == 2
        for seat in clients:
            clients[seat].get = lambda url, seat=seat: closed(clients[seat])
            play(handler, seat)


@pytest.mark.parametrize("is_shared", [False, True])
@pytest.mark.certifies(1721)
def test_the_first_overlap_sends_no_request_twice(is_shared):
    clients = {seat: httpx2.AsyncClient(trust_env=False, verify=False) for seat in "ab"}
    inside, errors = [], []
    request = {"model": "m", "messages": [{"role": "user", "content": "Hello"}]}

    def client_of(seat):
        return clients["a" if is_shared else seat]

    async def post(client):
        try:
            return await client.post(f"{vendor.url}/v1/chat/completions", json=request)
        except RuntimeError as error:  # a vendor's SDK tries again after any error
            errors.append(str(error))
            return await post(client)

    def ask(turn):
        if inside:
            return inside.pop()()
        return run_sync(post(client_of(turn.seat.handle))).status_code

    with Vendor("Hi").serving() as vendor:
        handler = wrap(ask)
        assert [play(handler, seat) for seat in "ab"] == ["200", "200"]
        overlap(handler, "a", "b", inside)
        for seat in "ba":
            inside.append(lambda seat=seat: run_sync(client_of(seat).aclose()))
            play(handler, seat)
    assert len(vendor.seen) == 3
    assert len(errors) == 1
    assert "async def" in errors[0]


async def closed(client):
    await client.aclose()
    return httpx2.Response(200)


@pytest.mark.certifies(1721)
def test_seats_that_share_a_client_return_to_one_loop_after_an_overlap():
    client = httpx2.AsyncClient(trust_env=False, verify=False)
    inside, loops = [], []

    async def get():
        with suppress(RuntimeError):  # the connection was of the other loop
            return await client.get(f"{vendor.url}/v1/models")
        return await get()

    def ask(turn):
        if inside:
            inside.pop()()
        loops.append(thread_loop())
        run_sync(get())

    with Vendor("").serving() as vendor:
        overlap(handler := wrap(ask), "a", "b", inside)
        for seat in "baba":
            play(handler, seat)
        play(wrap(lambda turn: run_sync(client.aclose())))
    assert loops[0] is not loops[1]
    assert loops[-1] is loops[-2]


@pytest.mark.certifies(1721)
def test_a_threads_connection_and_its_open_transaction_end_with_the_turn(tmp_path):
    local = threading.local()

    def write(turn):
        assert not vars(local)
        with closing(sqlite3.connect(tmp_path / "db", timeout=0)) as local.connection:
            local.connection.execute("begin exclusive")
        return psutil.Process().num_fds()

    handler = wrap(write)
    files = [int(play(handler)) for _ in range(20)]
    assert files[-1] <= files[1]  # the second turn may add a spare loop


@pytest.mark.parametrize("how", ["unstarted", "waiting", "spawning", "stubborn", "exiting"])
@pytest.mark.certifies(1721)
def test_a_task_that_a_turn_leaves_never_runs_in_a_later_one(how, monkeypatch):
    monkeypatch.setattr(
        "crewlet.common.user_code.loops.CANCEL_TIMEOUT_S", 0.02 if how == "stubborn" else 60
    )
    steps, tasks = [], []

    async def busy(how):
        while True:
            try:
                steps.append(await asyncio.sleep(0))
            except asyncio.CancelledError:
                if how == "spawning":
                    tasks.append(asyncio.create_task(busy("waiting")))
                if how == "exiting":
                    raise SystemExit from None
                if how != "stubborn":
                    raise

    def leave(turn):
        tasks.append(thread_loop().create_task(busy(how)))
        if how != "unstarted":
            run_sync(asyncio.sleep(0))
        return "done"

    assert play(wrap(leave)) == "done"
    steps.clear()
    play(noting([]))
    assert not steps
    assert all(task.done() for task in tasks) == (how != "stubborn")
    if how == "exiting":  # else asyncio logs it during a later test
        assert isinstance(tasks[0].exception(), SystemExit)


def test_a_turn_that_raises_leaves_no_timer():
    timers = []

    def leave(turn):
        timers.append(thread_loop().call_later(3600, print))
        raise ValueError("wrong")

    assert "wrong" in asyncio.run(wrap(leave)(a_turn())).reason
    assert timers[0].cancelled()


@pytest.mark.parametrize(
    "other",
    [
        lambda turn: thread_loop().close(),
        lambda turn: thread_loop().stop(),
        lambda turn: asyncio.run(asyncio.sleep(0)),
    ],
)
def test_a_handler_cannot_spoil_the_loop_of_the_next(other):
    play(wrap(other))
    play(noting([]))


def test_a_loop_that_the_handler_made_keeps_its_tasks_and_is_not_lent():
    with closing(asyncio.new_event_loop()) as own:
        task = own.create_task(asyncio.sleep(0, "kept"))
        play(wrap(lambda turn: asyncio.set_event_loop(own)))
        play(noting(loops := []))
        assert own not in loops
        assert own.run_until_complete(task) == "kept"


def test_turns_that_overlap_have_different_loops_of_which_only_some_are_kept(monkeypatch):
    monkeypatch.setattr("crewlet.common.user_code.loops.MAX_IDLE", 2)
    loops = set()
    together = threading.Barrier(3, timeout=60)
    handler = wrap(lambda turn: loops.add(thread_loop()) or together.wait())
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(play, [handler] * 3))
    assert sorted(loop.is_closed() for loop in loops) == [False, False, True]


def storing(steps):
    """A handler with a blocking client, which keeps the loop of its first turn."""
    stored = functools.cache(thread_loop)
    return wrap(lambda turn: stored().run_until_complete(steps.pop(0)))


def test_handlers_that_have_stored_the_same_loop_can_overlap():
    is_running, may_end = threading.Event(), threading.Event()

    async def slow():
        is_running.set()
        await asyncio.to_thread(may_end.wait, 60)
        return "slow"

    first = storing([asyncio.sleep(0), slow()])
    second = storing([asyncio.sleep(0), asyncio.sleep(0, "quick")])
    play(first)
    play(second)
    with ThreadPoolExecutor(2) as pool:
        turns = [pool.submit(play, first)]
        is_running.wait(60)
        turns.append(pool.submit(play, second))
        wait(turns, timeout=0.1)  # time to fail; a pass does not depend on it
        may_end.set()
    assert [turn.result() for turn in turns] == ["slow", "quick"]


def test_the_wait_for_a_stored_loop_ends_with_the_remedy(monkeypatch):
    monkeypatch.setattr("crewlet.common.user_code.loops.BUSY_TIMEOUT_S", 0)
    play(noting(loops := []))
    (loop,) = loops
    with pytest.raises(RuntimeError, match="new_event_loop"):
        loop.run_until_complete(asyncio.to_thread(loop.run_until_complete, loop.create_future()))


def test_a_stored_loop_is_not_lent_while_it_runs():
    handler = noting(loops := [])
    play(handler)
    loops[0].run_until_complete(asyncio.to_thread(play, handler))
    assert loops[0] is not loops[1]


def test_a_slow_handler_without_asyncio_does_not_take_the_loop_away():
    desk, meanwhile = noting(loops := []), []
    slow = wrap(lambda turn: [play(handler) for handler in meanwhile])
    play(desk)
    play(slow)
    meanwhile.append(desk)
    play(slow)
    play(desk)
    assert loops == [loops[0]] * 3


def test_a_handler_that_uses_asyncio_in_some_turns_keeps_its_loop():
    loops, wanted = [], iter([False, True, False, True])
    handler = wrap(
        lambda turn: next(wanted) and loops.append(run_sync(asyncio.sleep(0, thread_loop())))
    )
    for _ in range(4):
        play(handler)
    assert loops[0] is loops[1]


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_has_its_own_loops():
    handler = noting(loops := [])

    def in_child():
        play(handler)
        assert loops[0] is not loops[1]

    play(handler)
    child = multiprocessing.get_context("fork").Process(target=in_child)
    child.start()
    child.join()
    assert child.exitcode == 0


async def mail():
    pass


@pytest.mark.certifies(2027)
@pytest.mark.parametrize(
    ("work", "named"),
    [
        (lambda loop: loop.create_task(mail()), [["mail"]]),
        (lambda loop: loop.call_later(60, print), [["print"]]),
        (lambda loop: loop.create_task(mail()).cancel(), []),
        (lambda loop: loop.run_until_complete(asyncio.wait_for(mail(), 60)), []),
    ],
)
def test_the_log_names_the_work_that_is_cancelled(work, named):
    with capture_logs() as logs:
        play(wrap(lambda turn: bool(work(asyncio.get_event_loop()))))
    assert [one["tasks"] for one in logs if one["log_level"] == "warning"] == named
