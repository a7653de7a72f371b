"""Faults that M1 to M24 leave out: S20, the control half of S21, and the order, counts and
purges of leased mailboxes. Also those of timed tasks and of reflection. Seeds of the simulation
catch them."""

from typing import Any

from msgspec.structs import replace

from actors.consumer.actor import ConsumerActor
from actors.consumer.leased_mailboxes import LeasedMailboxes
from actors.consumer.leased_reader import LeasedReader
from actors.machines.mailbox_order import Attempts, MailboxOrder, Removal
from crewlet.broker.memory.mailbox import MemoryMailbox
from crewlet.broker.memory.server import MemoryServer
from crewlet.events.ids import named_id
from crewlet.node.tasks import expiry, owner
from crewlet.node.tasks.ending import TaskEnder
from crewlet.node.tasks.owner import EXPIRED, OUTAGES, TaskOwner
from crewlet.node.tasks.service import Tasks
from crewlet.node.tasks.timers import Timers
from crewlet.node.timer_rows import TimerRows
from crewlet.turns.ledger.store import Result
from crewlet.turns.settling.reflect_outbox import ReflectOutbox
from tests.mutants.catalogue.cases import default, seeds
from tests.mutants.mutant import Patches, Tier

TIER = Tier("promises")


@TIER.fault(seeds("S20", "swarm", 2), lines=(59,))
def ensured_again_is_made_anew(patch: Patches) -> None:
    """Ensuring a mailbox that already exists replaces it with an empty one."""
    ensure = MemoryServer.ensure

    def anew(broker: MemoryServer, mailbox: Any) -> bool:
        made = ensure(broker, mailbox)
        broker._mailboxes[mailbox.topic][mailbox.group] = MemoryMailbox(mailbox)
        return made

    patch.set(MemoryServer, "ensure", anew)


@TIER.fault(seeds("S25", "moves", 2), lines=(67,))
def a_detach_drops_waiting_messages(patch: Patches) -> None:
    """A release purges the whole mailbox."""
    release = LeasedMailboxes.release

    async def along(boxes: LeasedMailboxes, attachment: Any) -> None:
        await release(boxes, attachment)
        log, mailbox = boxes._broker, attachment.mailbox
        await log.remove(mailbox, Removal(log.announced(mailbox), ()))

    patch.set(LeasedMailboxes, "release", along)


@TIER.fault(seeds("S20", "busy", 3), lines=(40, 66))
def a_requeue_counts_twice(patch: Patches) -> None:
    """A requeue counts as one more delivery."""
    requeue = MailboxOrder.requeue

    def twice(order: MailboxOrder, position: int) -> None:
        requeue(order, position)
        order._open[position].deliveries += 1

    patch.set(MailboxOrder, "requeue", twice)


@TIER.fault(seeds("S25", "busy", 2), lines=(284,))
def a_purge_passes_an_open_message(patch: Patches) -> None:
    """The purge reaches the highest settled message, although a lower one waits for a retry."""

    def removal(order: MailboxOrder) -> Removal | None:
        return Removal(max(order._settled), ()) if order._settled else None

    patch.set(MailboxOrder, "removal", removal)


@TIER.fault(seeds("S25", "braked", 2), lines=(288,))
def an_empty_read_moves_the_cursor(patch: Patches) -> None:
    """The owner believes a stale replica that has no message, skips it, and later purges it."""
    page = LeasedReader._page

    async def trusting(box: LeasedReader, after: int, most: int, *, leader: bool) -> Any:
        announced = box._broker.announced(box.mailbox)
        found = await page(box, after, most, leader=leader)
        if not found and not leader:
            box.order.cursor = max(box.order.cursor, announced)
        return found

    patch.set(LeasedReader, "_page", trusting)


@TIER.fault(seeds("S7", "moved", 3), lines=(288,))
def a_new_owner_reads_from_a_replica(patch: Patches) -> None:
    """The first read after a hand-off goes to a replica that still has purged messages."""
    opened = LeasedReader._open

    async def forgetful(box: LeasedReader) -> None:
        await opened(box)
        box._opened_at = 0

    patch.set(LeasedReader, "_open", forgetful)
    patch.set(MailboxOrder, "inherit_settled", lambda order, ranges: None)  # the second guard


@TIER.fault(seeds("S14", "busy", 2), lines=(285,))
def retries_go_before_new_messages(patch: Patches) -> None:
    """A due retry is fetched first, so a failing conversation delays the others."""
    following = MailboxOrder.next

    def retries_first(order: MailboxOrder, most: int, now: float) -> list[int]:
        due = order.next_retry
        if due is not None and due <= now and not order._requeued:
            return list(order._retries[due])[:most]
        return following(order, most, now)

    patch.set(MailboxOrder, "next", retries_first)


@TIER.fault(seeds("S26", "busy", 3), lines=(286,))
def a_crash_counts_against_the_whole_batch(patch: Patches) -> None:
    """The record of attempts counts deliveries whose turns have not begun."""

    def record(order: MailboxOrder, now: float) -> list[Attempts]:
        tried = [(position, order._open[position]) for position in order._tried_positions()]
        return [
            Attempts(at, one.deliveries, one.crashes, one.due and max(0.0, one.due - now))
            for at, one in tried
        ]

    patch.set(MailboxOrder, "record", record)


@TIER.fault(seeds("S21", "commanded", 2), lines=(17,))
def a_hold_stops_control_too(patch: Patches) -> None:
    """A hold on the inbox applies to every mailbox of the seat."""
    on_brake = ConsumerActor.on_brake

    def all_of_them(actor: ConsumerActor, brake: Any, sender: Any) -> None:
        for box in actor._boxes.values():
            box.step(brake.signal)
        on_brake(actor, brake, sender)

    patch.handler(ConsumerActor, "on_brake", all_of_them)


# -- tasks and reflection -------------------------------------------------------------------


@TIER.fault(default("S30"), lines=(2182,))
def a_late_cancel_replaces_the_answer(patch: Patches) -> None:
    """A cancel writes its result over that of a task that is done."""
    cancel = Tasks.cancel

    async def regardless(tasks: Tasks, handle: str, id: str, *, by: str = "", within_s: float):
        status = await cancel(tasks, handle, id, by=by, within_s=within_s)
        if status.state == "done":
            host, task = tasks._host, named_id(handle, id)
            await host.ledger.forget(handle, task)
            about = {"turn_id": "", "node": host.node_id, "at": host.clock.now()}
            await host.ledger.record(handle, [task], result=Result("stopped", reason="x"), **about)
        return status

    patch.set(Tasks, "cancel", regardless)


@TIER.fault(default("S31"), lines=(2182,))
def a_cancel_ends_only_a_delayed_task(patch: Patches) -> None:
    """A cancelled task runs all the same if it is in the inbox already."""
    real = TaskOwner.cancel

    async def if_delayed(self: TaskOwner, seat: Any, task: str, cancel: Any) -> str:
        if (row := await self._rows.get(task)) is None or row.due_at is not None:
            return await real(self, seat, task, cancel)
        return "cancelled"

    patch.set(TaskOwner, "cancel", if_delayed)


@TIER.fault(default("S31"), lines=(2182,))
def only_the_scheduler_expires_a_task(patch: Patches) -> None:
    """The owner does not look at the expiry, so a task starts late while the scheduler is away."""

    async def never(host: Any, handle: str, message: Any) -> bool:
        return False

    patch.set(owner, "is_expired", never)
    patch.set(expiry, "is_expired", never)


@TIER.fault(default("S32"), lines=(2182,))
def a_timer_is_rounded_down(patch: Patches) -> None:
    """Times are kept in whole seconds, so a delayed task starts up to a second early."""
    add_task = TimerRows.add_task

    async def rounded(rows: TimerRows, handle: str, task: Any) -> Any:
        at = task.timestamp.replace(microsecond=0)
        return await add_task(rows, handle, replace(task, timestamp=at))

    patch.set(TimerRows, "add_task", rounded)


@TIER.fault(default("L11"), lines=(2182,))
def an_expired_task_gets_no_result(patch: Patches) -> None:
    """The task is dropped, and its callers wait for good."""
    record = TaskEnder.record

    async def unless_expired(
        self: TaskEnder, handle: str, task: str, id: str, result: Result, fence: Any
    ) -> None:
        if result != EXPIRED:
            await record(self, handle, task, id, result, fence)

    patch.set(TaskEnder, "record", unless_expired)


@TIER.fault(default("L12"), lines=(2182,))
def a_new_scheduler_deletes_the_stored_timers(patch: Patches) -> None:
    """The delayed tasks of a scheduler that has died never run."""
    watch = Timers._watch

    async def only_new_rows(self: Timers) -> Any:
        watching = await watch(self)
        for key in list(self._times):
            await self._host.timers.delete(key)
        return watching

    patch.set(Timers, "_watch", only_new_rows)


@TIER.fault(default("L12"), lines=(2182,))
def a_failed_timer_is_not_tried_again(patch: Patches) -> None:
    """After one error of the store, a task waits until the scheduler reads all timers again."""
    act = Timers._act

    async def once(self: Timers, key: str) -> str:
        try:
            return await act(self, key)
        except OUTAGES:
            return "done"

    patch.set(Timers, "_act", once)


@TIER.fault(default("S33", 2), lines=(2183,))
def a_skipped_message_sends_no_reflection(patch: Patches) -> None:
    """A crash between a turn's completion and its publish loses the reflection."""

    async def nothing(outbox: ReflectOutbox, handle: str, message: Any, row: Any) -> None:
        return None

    patch.set(ReflectOutbox, "resend", nothing)
