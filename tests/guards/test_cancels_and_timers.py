"""A cancelled or expired task gets no further turn, a delayed one runs, and no other is lost."""

import asyncio
from contextlib import asynccontextmanager
from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import ANY, AsyncMock

import pytest

from actors.delivery import Ack, Defer, Fence, FreeDefer, Nak, Partition, ReceivedMessage
from actors.fleet.lease import Fenced, SeatLease, Session
from actors.ports import NoMailbox
from actors.system import LoopClock
from crewlet.broker.coordination.store import LEASES, LEDGER, TASKS, lease_key
from crewlet.broker.memory import MemoryBroker
from crewlet.common.chores import Chores
from crewlet.errors import NodeRefused, StoreUnavailable
from crewlet.events import Event, Trace, encode, types
from crewlet.events.ids import derived_id, named_id, tasks_among
from crewlet.events.lazy import LazyEvent
from crewlet.node import timer_rows
from crewlet.node.tasks.cancels import CANCELS, Cancel, SeatCancels, forget_seat
from crewlet.node.tasks.ending import open_runs
from crewlet.node.tasks.owner import TaskOwner
from crewlet.node.tasks.rows import TaskRow, TaskRows
from crewlet.node.tasks.state import Activity, Facts, status_of
from crewlet.node.tasks.timers import Timers
from crewlet.node.timer_rows import TIMERS, TimerRows, key_of
from crewlet.turns.inquiries.rules import Inquiry, Question
from crewlet.turns.inquiries.store import InquiryStore
from crewlet.turns.ledger.store import Ledger, LedgerRow, Result
from crewlet.turns.messages.cancelled import has_cancelled, note_cancelled
from crewlet.turns.pending import PendingTurn, SeatHandler
from crewlet.turns.runs.publication import MERGE
from crewlet.turns.runs.request import Request
from crewlet.turns.runs.state_machine import Origin, Process, Run, RunNotice, RunState, Used
from tests.guards.virtual import now, virtual
from tests.inbound.inbound_bench import START

HOUR, DAY = 3600, 86_400
A, B = (named_id("dev", name) for name in "ab")
PLAIN = "00000000-0000-4000-8000-000000000000"
ASKED = Question("channel", "ops")
WHICH = RunNotice("q1", START, "Which one?")


def at(seconds):
    return START + timedelta(seconds=seconds)


def task(name, due_s=0, expires_s=None, seat="dev"):
    extras = {"task_id": name} | ({} if expires_s is None else {"expires_at": at(expires_s)})
    return event("task_assigned", named_id(seat, name), due_s, payload=extras, body={"text": name})


def event(type, id, at_s=0, **more):
    return Event.new(type, id=id, at=at(at_s), trace=Trace.root(), **more)


def run_for(*triggers, **more):
    origin = Origin(turn_id="t1", triggers=triggers)
    return Run(handle="dev", run_id="r1", origin=origin, opened_at=START, **more)


def runs_among(open):
    def of_message(handle, id):
        return [run for run in open() if run.handle == handle and id in run.origin.triggers]

    waits = SimpleNamespace(waits_of=lambda run: [])
    return SimpleNamespace(of=lambda handle: open(), of_message=of_message, waits=waits)


class Flaky:
    """A store whose calls in `down` fail. Those in `cut` fail after they have had their effect."""

    def __init__(self, store):
        self.store, self.down, self.cut = store, set(), set()

    def __getattr__(self, name):
        async def call(*args, **more):
            if name in self.down:
                raise StoreUnavailable("down")
            result = await getattr(self.store, name)(*args, **more)
            if name in self.cut:
                raise StoreUnavailable("no reply")
            return result

        return call


class Host:
    """The node that has `dev`. `sent` has the second and text of each task that it has released."""

    node_id = "n1"
    turns = None

    @classmethod
    async def start(cls):
        self = cls()
        client = MemoryBroker().client("n1")
        await client.start()
        self.store = Flaky(client.store)
        self.clock = LoopClock(asyncio.get_running_loop(), START)
        self.ledger, self.timers = Ledger(self.store), TimerRows(self.store)
        self.rows = TaskRows(self.store, self.clock)
        self.open, self.inbox, self.sent, self.told, self.ran = [], [], [], [], []
        self.seats, self.no_mailbox = {"dev": True, "ops": True}, set()
        self.runs = runs_among(lambda: self.open)
        self.queue = self.broker = self
        self.lease = await self.acquire()
        self.owner = TaskOwner(self)
        return self

    async def acquire(self):
        session = Session()
        session.valid_until = session.start_until = float("inf")
        revision = await self.store.put(LEASES, lease_key("seat:dev"), b"{}")
        return SeatLease(Fence("seat:dev", revision, revision), session, 0)

    def asks(self):
        return None

    def company(self):
        return self

    def seat(self, handle):
        return SimpleNamespace(is_agent=self.seats[handle]) if handle in self.seats else None

    async def peek(self, mailbox, most):
        return self.inbox

    async def record(self, event):
        self.told.append(event.value("task_id", str, ""))

    async def publish(self, subject, event, within_s):
        if self.no_mailbox & set(subject.split(".")):
            raise NoMailbox(subject)
        self.sent.append((round(now(), 1), event.value("text", str, "")))
        return SimpleNamespace(receipt=SimpleNamespace(position=7))

    def work(self, *events, receipt="leased:1", handle="dev"):
        delivery = SimpleNamespace(receipt=receipt, count=1)
        letters = (ReceivedMessage(delivery, e.id, "c", 0, LazyEvent(encode(e))) for e in events)
        seat = SeatHandler(SimpleNamespace(handle=handle), None, 60)
        return PendingTurn(Partition("c", tuple(letters), self.lease), seat)

    async def serve(self, work, during=None, outcome=None):
        async def run():
            if work.start:
                await work.start.record()
            self.ran.append([message.id for message in work.messages])
            if during:
                await during()
            return outcome or Ack()

        return await self.owner.serve(work, run)

    async def cancels(self):
        await self.owner.drop_ended(self.work(task("other")))
        return self.owner.seat("dev")

    async def cancel(self, name="a", by=""):
        cancel = Cancel(name, by, self.clock.now())
        return await self.owner.cancel(await self.cancels(), named_id("dev", name), cancel)

    async def ask_colleague(self, *callers):
        inquiry = Inquiry(id="i1", callers=callers, questions=(ASKED,), due=(ASKED.reply,))
        store = InquiryStore(self.store)
        for message in inquiry.messages:
            await store.link("dev", message, [inquiry])
        await store.change(Inquiry(id="i1"), lambda _: inquiry)

    async def write(self, id, result=None):
        await self.ledger.record("dev", [id], turn_id="t1", node="n1", at=START, result=result)

    async def forget(self):
        """As a sweep does."""
        for bucket in (LEDGER, TASKS):
            for key in await self.keys(bucket):
                await self.store.delete(bucket, key)

    async def reason(self, id=A):
        row = await self.ledger.with_result("dev", id)
        return row and row.result and row.result.reason

    async def keys(self, bucket):
        return [entry.key for entry in await self.store.list(bucket)]

    def scheduler(self, expire=None):
        return running(Timers(self, expire, self.lease).run())


@asynccontextmanager
async def running(loop):
    job = asyncio.create_task(loop)
    try:
        yield
        assert not job.done(), job.exception()
    finally:
        job.cancel()
        await asyncio.wait([job])


# -- what belongs to a task -------------------------------------------------------------


def test_a_task_without_an_id_is_a_task_and_a_colleagues_reply_is_not():
    assert tasks_among([A, PLAIN, ASKED.reply]) == {A, PLAIN}


@pytest.mark.parametrize(
    ("run", "is_waited_for"),
    [
        (run_for(A), True),
        (run_for(B, A), True),
        (run_for(B), False),
        (run_for(A, state=RunState.COMPLETED), False),
        (run_for(A, request=Request(kind="approval", tool="pay")), True),
        (run_for(A, request=Request(kind="question")), True),
        (run_for(A, request=Request(kind="approval", tool=MERGE)), False),
        (run_for(A, request=Request(kind="loop")), False),
    ],
)
def test_a_task_waits_for_its_open_runs_but_not_for_a_merge_or_the_loop_guard(run, is_waited_for):
    host = SimpleNamespace(runs=runs_among(lambda: [run]))
    assert open_runs(host, "dev", {A}) == ([run] if is_waited_for else [])


@pytest.mark.parametrize(("other", "is_shared"), [(B, True), (PLAIN, True), (A, False)])
@pytest.mark.parametrize("what", ["run", "colleague"])
@virtual
async def test_a_wait_that_also_serves_another_task_is_shared(what, other, is_shared):
    host = await Host.start()
    if what == "run":
        host.open = [run_for(A, other)]
    else:
        await host.ask_colleague(A, other)
    seen = await host.owner.look(await host.cancels(), A)
    progress = "waits for the run r1" if what == "run" else "waits for ops"
    assert (seen.is_running, seen.is_shared, seen.progress) == (True, is_shared, progress)


@pytest.mark.parametrize(
    ("runs", "progress"),
    [
        ([], ""),
        ([run_for(A, question=WHICH, state=RunState.ASKING)], "waits for an operator"),
        ([run_for(A, question=WHICH, state=RunState.ASKING, of=("ann",))], "waits for ann"),
        ([run_for(A, question=WHICH, of=("ann",))], "waits for the run r1"),
    ],
    ids=["nothing", "asks anyone", "asks a person", "has its answer"],
)
@virtual
async def test_progress_names_a_person_only_while_their_answer_is_missing(runs, progress):
    host = await Host.start()
    host.open = runs
    assert (await host.owner.look(await host.cancels(), A)).progress == progress


@pytest.mark.parametrize("progress", ["", "3 of 9"], ids=["about to start", "started"])
@virtual
async def test_the_progress_of_a_turn_outranks_that_of_a_wait(progress):
    host, seen = await Host.start(), []
    host.open = [run_for(A)]
    work = host.work(task("a"))
    work.running = SimpleNamespace(latest_progress=progress) if progress else None

    async def look():
        seen.append(await host.owner.look(await host.cancels(), A))

    await host.serve(work, look)
    assert [(one.is_running, one.progress) for one in seen] == [(True, progress)]


@pytest.mark.parametrize(("work", "verdict"), [("", ""), ("pushed 1 commit", "passed")])
def test_the_status_of_a_finished_task_has_its_work_and_verdict(work, verdict):
    worked = LedgerRow("t1", A, "n1", START, Result("ack", "Done.", work=work, verdict=verdict))
    status = status_of("dev", "a", Facts(worked=worked))
    assert (status.state, status.work, status.verdict) == ("done", work, verdict)


# -- cancels ----------------------------------------------------------------------------


@pytest.mark.parametrize("outcome", [Ack(), Nak("it broke"), Defer("later", 5)], ids=repr)
@pytest.mark.parametrize("cancelled", ["", "a", "b"])
@virtual
async def test_a_turn_is_repeated_as_it_asks_unless_its_own_task_was_cancelled(cancelled, outcome):
    host = await Host.start()
    work = host.work(task("a"))
    during = (lambda: host.cancel(cancelled, by="ann")) if cancelled else None
    is_own = cancelled == "a"
    assert await host.serve(work, during, outcome) == (Ack() if is_own else outcome)
    assert await host.reason() == ("cancelled by ann" if is_own else None)
    assert (work.cancel and work.cancel.by) == ("ann" if is_own else None)


@virtual
async def test_a_failed_turn_is_repeated_while_the_cancel_of_another_task_is_unfinished():
    host = await Host.start()

    async def cancel_another():
        (await host.cancels()).remember(B, Cancel("b", "", START))

    assert await host.serve(host.work(task("a")), cancel_another, Nak("broke")) == Nak("broke")


@pytest.mark.parametrize(("outcome", "kind"), [(Ack(), Ack), (Nak("it broke"), FreeDefer)])
@virtual
async def test_a_stopped_turn_whose_end_cannot_be_stored_keeps_its_message(outcome, kind):
    host = await Host.start()

    async def cancel_before_an_outage():
        await host.cancel()
        host.store.down = {"record"}

    assert type(await host.serve(host.work(task("a")), cancel_before_an_outage, outcome)) is kind


@virtual
async def test_a_cancel_leaves_a_shared_turn_whole_and_stores_nothing():
    host = await Host.start()
    work, answers = host.work(task("a"), task("b")), []

    async def cancel():
        answers.append(await host.cancel())

    assert await host.serve(work, cancel, Nak("it broke")) == Nak("it broke")
    assert (answers, work.cancel, await host.keys(CANCELS)) == (["shared"], None, [])


@pytest.mark.parametrize(("names", "ran"), [("a", []), ("ab", [[B]])])
@virtual
async def test_the_next_owner_drops_only_the_cancelled_task_despite_an_unreadable_row(names, ran):
    host = await Host.start()
    await host.store.put(CANCELS, "dev.0", b"not JSON")
    await host.cancel()
    host.owner, host.lease = TaskOwner(host), await host.acquire()
    assert await host.serve(host.work(*map(task, names))) == Ack()
    assert (host.ran, host.told) == (ran, ["a"])


@virtual
async def test_a_node_that_gets_a_seat_back_reads_the_cancels_of_the_owner_between():
    host = await Host.start()
    await host.cancels()
    first, host.owner, host.lease = host.owner, TaskOwner(host), await host.acquire()
    await host.cancel()
    host.owner, host.lease = first, await host.acquire()
    await host.serve(host.work(task("a")))
    assert host.ran == []


@virtual
async def test_a_late_turn_under_an_ended_lease_does_not_take_the_seat_from_the_new_one():
    host = await Host.start()
    late = host.work(task("a", expires_s=0))
    host.lease.ended = True
    host.lease = await host.acquire()
    seat = await host.cancels()
    with pytest.raises(Fenced):
        await host.owner.drop_ended(late)
    assert host.owner.seat("dev") is seat is not None
    host.lease.ended = True
    assert host.owner.seat("dev") is None


@pytest.mark.parametrize(("receipt", "kind"), [("leased:1", FreeDefer), ("1", Defer)])
@virtual
async def test_a_task_waits_while_the_cancels_cannot_be_read(receipt, kind):
    host = await Host.start()
    host.store.down = {"list"}
    assert type(await host.serve(host.work(task("a"), receipt=receipt))) is kind
    assert host.ran == []


@virtual
async def test_a_cancel_whose_write_got_no_reply_is_carried_out_without_a_repeat():
    host = await Host.start()
    async with running(host.owner.attend(Chores(host.clock), "dev", host.lease)):
        await asyncio.sleep(5)
        host.store.cut = {"record"}
        with pytest.raises(StoreUnavailable):
            await host.cancel()
        await asyncio.sleep(5)
        host.store.cut = set()
        await asyncio.sleep(5)
    assert await host.reason() == "cancelled"
    assert await has_cancelled(host.store, "dev", [A])


@virtual
async def test_a_task_that_has_just_become_a_dead_letter_can_still_be_replayed_after_a_cancel():
    host = await Host.start()
    await host.rows.add(A, TaskRow("dev", dead_letter="it broke"))
    await host.cancel()
    await host.serve(host.work(task("a")))
    assert (host.ran, await host.reason(), await host.keys(CANCELS)) == ([[A]], None, [])


@virtual
async def test_a_cancel_leaves_the_result_that_a_task_already_has():
    host = await Host.start()
    await host.write(A, Result("ack", reason="first"))
    await host.cancel()
    assert (await host.reason(), host.told) == ("first", [])


@virtual
async def test_a_cancel_ends_the_program_that_a_task_waits_for():
    host, ended = await Host.start(), []

    async def after_turn(*args):
        ended.append(args)

    host.runs.programs = SimpleNamespace(after_turn=after_turn)
    host.open = [run_for(A, process=Process(program="claude", deadline=at(HOUR)))]
    await host.cancel()
    assert ended == [("dev", "t1", Nak("its task was cancelled"))]


@pytest.mark.parametrize(("by", "named"), [("ann", "ann"), ("", "the host")])
@virtual
async def test_a_cancel_withdraws_a_request_so_that_its_no_answers_no_later_call(by, named):
    host = await Host.start()
    host.runs.decide, host.runs.apply = AsyncMock(), AsyncMock()
    host.open = [run_for(A, request=Request(kind="approval", tool="pay"))]
    await host.cancel(by=by)
    _, verdict, _ = host.runs.decide.await_args.args
    assert (verdict.answer, verdict.by, verdict.is_withdrawal) == ("no", named, True)
    assert isinstance(host.runs.apply.await_args.args[1], Used)


@virtual
async def test_a_cancelled_task_no_longer_waits_for_its_colleague():
    host = await Host.start()
    await host.ask_colleague(A)
    await host.cancel()
    assert await host.owner.look(await host.cancels(), A) == Activity()


@virtual
async def test_a_run_is_no_longer_shared_once_its_other_task_is_cancelled():
    host = await Host.start()
    await host.cancel("b")
    host.open = [run_for(A, B)]
    assert not (await host.owner.look(await host.cancels(), A)).is_shared


@virtual
async def test_a_cancel_stops_no_turn_of_another_seat():
    host = await Host.start()
    work = host.work(task("a"), handle="ops")
    await host.serve(work, host.cancel)
    assert (work.cancel, await host.reason()) == (None, "cancelled")


@virtual
async def test_a_task_that_takes_a_cancelled_id_a_week_later_can_be_cancelled_too():
    host = await Host.start()
    await host.cancel(by="ann")
    await asyncio.sleep(8 * DAY)
    await host.forget()
    await host.cancel(by="bob")
    await host.serve(host.work(task("a", 8 * DAY)))
    assert (host.ran, await host.reason()) == ([], "cancelled by bob")


@virtual
async def test_a_cancel_that_an_outage_has_cut_is_finished_soon_after_it():
    host = await Host.start()
    async with running(host.owner.attend(Chores(host.clock), "dev", host.lease)):
        await asyncio.sleep(5)
        host.open, host.runs.failed = [run_for(A)], AsyncMock(side_effect=StoreUnavailable("down"))
        with pytest.raises(StoreUnavailable):
            await host.cancel()
        await asyncio.sleep(5)
        host.runs.failed = AsyncMock()
        await asyncio.sleep(5)
    host.runs.failed.assert_awaited_once_with("dev", "r1", "its task was cancelled")


@virtual
async def test_the_owner_reads_the_cancels_only_once():
    host = await Host.start()
    await host.cancels()
    host.store.down = {"list"}
    assert (await host.serve(host.work(task("a"))), host.ran) == (Ack(), [[A]])


@pytest.mark.parametrize("kept_for", ["the inbox", "its run"])
@virtual
async def test_a_cancel_that_is_kept_does_not_keep_the_others(kept_for):
    host = await Host.start()
    seat = await host.cancels()
    await host.owner.cancel(seat, A, Cancel("a", "", at(2 * HOUR)))
    await host.cancel("b")
    host.inbox = [SimpleNamespace(at=at(2 * HOUR))] if kept_for == "the inbox" else []
    host.open = [run_for(A)] if kept_for == "its run" else []
    await asyncio.sleep(4 * HOUR)
    async with running(host.owner.attend(Chores(host.clock), "dev", host.lease)):
        await asyncio.sleep(5)
    assert await host.keys(CANCELS) == [f"dev.{A}"]


@virtual
async def test_a_cancel_deletes_both_timers_of_its_task():
    host = await Host.start()
    await host.timers.add_task("dev", task("a", 60))
    await host.timers.add_expiry("dev", task("a", 60, 90))
    await host.timers.add_task("dev", task("b", 60))
    await host.cancel()
    assert await host.keys(TIMERS) == [key_of("due", "dev", B)]


@pytest.mark.parametrize("callers", [(A,), (A, B)], ids=["alone", "shared"])
@virtual
async def test_a_colleagues_reply_gets_a_turn_only_if_a_task_still_waits_for_it(callers):
    host = await Host.start()
    await host.ask_colleague(*callers)
    await host.cancel()
    await host.serve(host.work(event(types.A2A_MESSAGE, ASKED.reply)))
    is_wanted = B in callers
    assert host.ran == ([[ASKED.reply]] if is_wanted else [])
    assert await host.ledger.has("dev", ASKED.reply) is not is_wanted


@pytest.mark.parametrize(("sent_s", "ran"), [(5 * DAY, []), (7 * DAY, [[A]])])
@virtual
async def test_a_cancel_does_not_drop_a_task_that_takes_its_id_a_week_later(sent_s, ran):
    host = await Host.start()
    await host.cancel()
    await asyncio.sleep(8 * DAY)
    await host.serve(host.work(task("a", sent_s)))
    assert host.ran == ran


@pytest.mark.parametrize(
    ("story", "after_s", "is_kept"),
    [
        ("", HOUR - 60, True),
        ("", HOUR + 60, False),
        ("still in the inbox", 8 * DAY, True),
        ("has an open run", 8 * DAY, True),
        ("has asked a colleague", 9 * DAY, True),
        ("has asked a colleague, and is forgotten", 8 * DAY, False),
        ("has suspended", 9 * DAY, True),
    ],
)
@virtual
async def test_a_cancel_is_kept_while_a_message_of_its_task_may_come(story, after_s, is_kept):
    host = await Host.start()
    if story.startswith("has asked"):
        await host.ask_colleague(A)
    if story == "has suspended":
        await host.write(A)
    await host.cancel()
    if story.endswith("forgotten"):
        await host.forget()
    host.inbox = [SimpleNamespace(at=START)] if story == "still in the inbox" else []
    host.open = [run_for(A)] if story == "has an open run" else []
    await asyncio.sleep(after_s)
    async with running(host.owner.attend(Chores(host.clock), "dev", host.lease)):
        await asyncio.sleep(5)
    assert await host.keys(CANCELS) == ([f"dev.{A}"] if is_kept else [])


@virtual
async def test_a_retired_seat_takes_only_its_own_cancels_with_it():
    host = await Host.start()
    for handle in ("dev", "dev2"):
        await SeatCancels(host.store, handle, host.lease).store(A, Cancel("a", "", START))
    await forget_seat(host.store, "dev")
    assert await host.keys(CANCELS) == [f"dev2.{A}"]


@pytest.mark.parametrize(
    ("seat", "messages", "began_s", "expected"),
    [
        ("dev", [B, A], None, True),
        ("dev", [A], -60, True),
        ("dev", [A], HOUR, True),
        ("dev", [A], 7 * DAY, False),
        ("dev", [A, derived_id("late")], 7 * DAY, True),
        ("dev", [B], None, False),
        ("ops", [A], None, False),
    ],
)
@virtual
async def test_a_log_is_of_a_cancelled_task_unless_it_began_days_later(
    seat, messages, began_s, expected
):
    host = await Host.start()
    await note_cancelled(host.store, "dev", [A], START)
    await note_cancelled(host.store, "dev", [derived_id("late")], at(7 * DAY))
    began = None if began_s is None else at(began_s)
    assert await has_cancelled(host.store, seat, messages, began) is expected


# -- expiry -----------------------------------------------------------------------------


@pytest.mark.parametrize(("first_s", "attempts"), [(9, 2), (10, 0)])
@virtual
async def test_a_task_that_has_begun_in_time_gets_its_later_attempts(first_s, attempts):
    host = await Host.start()
    for wait_s in (first_s, HOUR):
        await asyncio.sleep(wait_s)
        await host.serve(host.work(task("a", expires_s=10)), outcome=Nak("it broke"))
    assert await host.owner.expire(await host.cancels(), A, "a", at(10))
    assert len(host.ran) == attempts
    assert await host.reason() == (None if attempts else "expired before it began")


@pytest.mark.parametrize(
    ("row", "after_s", "is_settled", "told"),
    [
        (TaskRow("dev"), 9, False, []),
        (TaskRow("dev"), 10, True, ["a"]),
        (None, 10, True, ["a"]),
        (TaskRow("dev", dead_letter="it broke"), 10, True, []),
    ],
)
@virtual
async def test_a_task_expires_by_its_owners_clock_unless_it_is_dead(row, after_s, is_settled, told):
    host = await Host.start()
    if row:
        await host.rows.add(A, row)
    await asyncio.sleep(after_s)
    assert await host.owner.expire(await host.cancels(), A, "a", at(10)) is is_settled
    assert host.told == told


@virtual
async def test_a_task_does_not_expire_while_its_start_is_being_recorded():
    host = await Host.start()
    seat, record = await host.cancels(), host.ledger.record

    async def slowly(*args, **more):
        await asyncio.sleep(5)
        await record(*args, **more)

    host.ledger.record = slowly
    serving = asyncio.create_task(host.serve(host.work(task("a", expires_s=1))))
    await asyncio.sleep(2)
    assert not await host.owner.expire(seat, A, "a", at(1))
    await serving
    assert (host.ran, await host.reason()) == ([[A]], None)


# -- timers -----------------------------------------------------------------------------


@virtual
async def test_delayed_tasks_are_released_at_their_times_also_among_many_cancelled_ones():
    host = await Host.start()
    async with host.scheduler():
        for name, due_s in [("c", 7), ("a", 2.5), ("b", 5)]:
            await host.timers.add_task("dev", task(name, due_s))
        for number in range(120):
            timer, _ = await host.timers.add_task("dev", task(f"gone{number}", 4))
            await host.timers.delete(timer.key)
        await asyncio.sleep(10)
    assert host.sent == [(2.5, "a"), (5, "b"), (7, "c")]
    assert await host.keys(TIMERS) == []
    assert await host.rows.get(A) == TaskRow("dev", 7, id="a", at=ANY)


@pytest.mark.parametrize("trouble", ["watch", "get", "mailbox", "lease"])
@virtual
async def test_delayed_tasks_outlast_trouble_and_keep_their_order(trouble):
    host = await Host.start()
    for name, due_s in [("b", 1), ("a", 2)]:
        await host.timers.add_task("dev", task(name, due_s))
    host.store.down = {trouble}
    host.no_mailbox = {"dev"} if trouble == "mailbox" else set()
    host.lease.session.leaving = trouble == "lease"
    async with host.scheduler():
        await asyncio.sleep(4.5)
        assert host.sent == []
        host.store.down, host.no_mailbox, host.lease.session.leaving = set(), set(), False
        await asyncio.sleep(2)
    assert [text for _, text in host.sent] == ["b", "a"]


@pytest.mark.parametrize("change", ["deleted", "sent anew for later", "the clock goes back"])
@virtual
async def test_a_timer_that_changes_while_it_waits_is_neither_early_nor_lost(change):
    host = await Host.start()
    timer, _ = await host.timers.add_task("dev", task("a", 1))
    await host.timers.add_task("dev", task("b", 2))
    host.no_mailbox = {"dev"}
    async with host.scheduler():
        await asyncio.sleep(2.5)
        if change == "the clock goes back":
            host.clock = LoopClock(asyncio.get_running_loop(), at(-5))
        else:
            await host.timers.delete(timer.key)
        if change == "sent anew for later":
            await host.timers.add_task("dev", task("a", 8))
        host.no_mailbox = set()
        await asyncio.sleep(10)
    expected = {
        "deleted": [(3, "b")],
        "sent anew for later": [(3, "b"), (8, "a")],
        "the clock goes back": [(6, "a"), (7, "b")],
    }
    assert host.sent == expected[change]


@virtual
async def test_a_task_is_released_within_a_second_after_a_suspend():
    host = await Host.start()
    await host.timers.add_task("dev", task("a", HOUR))
    async with host.scheduler():
        await asyncio.sleep(2.5)
        host.clock = LoopClock(asyncio.get_running_loop(), at(HOUR))
        await asyncio.sleep(1)
    assert [text for _, text in host.sent] == ["a"]


@virtual
async def test_a_seat_without_its_mailbox_delays_no_other_seat():
    host = await Host.start()
    await host.timers.add_task("dev", task("a", 1))
    await host.timers.add_task("ops", task("b", 2, seat="ops"))
    host.no_mailbox = {"dev"}
    async with host.scheduler():
        await asyncio.sleep(3)
    assert host.sent == [(2, "b")]


@pytest.mark.parametrize("seats", [{}, {"dev": False}], ids=["removed", "now a person"])
@virtual
async def test_a_delayed_task_of_a_removed_seat_fails_and_leaves_no_timer(seats):
    host = await Host.start()
    await host.timers.add_task("dev", task("a", 1))
    await host.timers.add_expiry("dev", task("b", 0, 1))
    host.seats, host.no_mailbox = seats, {"dev"}
    async with host.scheduler(AsyncMock(return_value=True)):
        await asyncio.sleep(2)
    assert await host.reason() == "its seat was removed from the company"
    assert await host.keys(TIMERS) == []


@pytest.mark.parametrize("row", [TaskRow("dev", position=3), TaskRow("dev", cancelled=True)])
@virtual
async def test_a_timer_that_was_left_behind_does_not_send_its_task(row):
    host = await Host.start()
    await host.timers.add_task("dev", task("a", 1))
    await host.rows.add(A, row)
    async with host.scheduler():
        await asyncio.sleep(2)
    assert (host.sent, await host.keys(TIMERS)) == ([], [])


@virtual
async def test_the_owner_is_asked_about_an_expiry_until_it_answers():
    host, asked = await Host.start(), []

    async def expire(timer):
        asked.append((round(now()), timer.id))
        return len(asked) == 2

    await host.timers.add_task("dev", task("a", 1, expires_s=3))
    async with host.scheduler(expire):
        await asyncio.sleep(10)
    assert (asked, host.sent) == ([(3, "a"), (4, "a")], [(1, "a")])
    assert await host.keys(TIMERS) == []


@pytest.mark.parametrize(("due_s", "is_own"), [(60, True), (90, False)])
@virtual
async def test_a_repeated_delayed_task_keeps_its_first_time(due_s, is_own):
    host = await Host.start()
    first, is_new = await host.timers.add_task("dev", task("a", 60))
    assert is_new
    assert await host.timers.add_task("dev", task("a", due_s)) == (first, is_own)


@virtual
async def test_only_stored_tasks_count_towards_the_limit_of_delayed_ones(monkeypatch):
    monkeypatch.setattr(timer_rows, "MAX_DELAYED", 1)
    host = await Host.start()

    async def fails(name):
        host.store.down = {"create"}
        with pytest.raises(StoreUnavailable):
            await host.timers.add_task("dev", task(name, 60))
        host.store.down = set()

    await fails("a")
    timer, _ = await host.timers.add_task("dev", task("b", 60))
    await asyncio.sleep(1)
    await fails("b")
    for node in (host.timers, TimerRows(host.store)):
        with pytest.raises(NodeRefused, match="which is the limit"):
            await node.add_task("dev", task("c", 60))
    await host.timers.delete(timer.key)
    await asyncio.sleep(1)
    await host.timers.add_task("dev", task("c", 60))
    assert [row.id for row in await host.timers.delayed()] == ["c"]


@virtual
async def test_delayed_tasks_are_listed_by_time_without_expiries_and_unreadable_rows():
    host = await Host.start()
    await host.store.put(TIMERS, "due.dev.0", b"not JSON")
    await host.timers.add_expiry("dev", task("x", 0, 5))
    for seat, name, due_s in [("dev", "a", 30), ("dev2", "b", 20), ("dev", "c", 10)]:
        await host.timers.add_task(seat, task(name, due_s, seat=seat))
    assert [row.id for row in await host.timers.delayed()] == ["c", "b", "a"]
    assert [row.id for row in await host.timers.delayed("dev")] == ["c", "a"]
