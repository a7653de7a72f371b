"""M2 and M10 to M24: faults in message delivery. Simulation seeds catch them."""

import asyncio
import functools
from typing import Any

from actors.consumer import turn
from actors.consumer.actor import ConsumerActor
from actors.consumer.leased_mailbox import LeasedAttachment
from actors.consumer.leased_mailboxes import LeasedMailboxes
from actors.consumer.mailbox import MailboxConsumer
from actors.delivery import Dead, Defer, Done, Nak, Requeue, Retry
from actors.machines import batching as collection
from actors.machines import consumer, retry_policy, signals
from actors.machines.consumer import Consumer, State
from actors.machines.mailbox_order import MailboxOrder
from actors.machines.retry_policy import FailureCounts
from actors.simulation.simulated_log import SimulatedLog
from crewlet.broker.memory import server as memory_server
from crewlet.broker.memory.mailbox import MailboxMessage
from crewlet.broker.memory.seat_log import MemorySeatLog
from crewlet.turns.ledger.store import Ledger
from tests.mutants.catalogue.cases import seeds
from tests.mutants.mutant import Patches, Tier

TIER = Tier("simulation")


@TIER.fault(seeds("S7", "busy", 3), lines=(36, 79))
def m2_ack_before_completion(patch: Patches) -> None:
    """Messages are acked when their turn starts."""
    run_next = Consumer._run_next

    def eager(machine: Consumer) -> None:
        messages = machine._waiting[0].messages
        done = tuple((message.delivery, Done()) for message in messages)
        machine._do(signals.Settle(done, confirmed=False))
        run_next(machine)

    patch.set(Consumer, "_run_next", eager)


@TIER.fault(seeds("S10", "busy", 4), lines=(86, 89))
def m10_no_ledger_check(patch: Patches) -> None:
    """A turn does not check the ledger for messages that were already handled."""

    async def nothing_found(ledger: Ledger, seat: str, event_ids: Any, fence: Any = None) -> Any:
        return {}

    patch.set(Ledger, "worked", nothing_found)


@TIER.fault(seeds("L4", "busy", 4), lines=(39, 40))
def m11_defer_omitted(patch: Patches) -> None:
    """A deferral settles nothing: its messages stay in flight until the seat changes owner."""
    verdicts_of = Consumer._verdicts_of

    def silent(machine: Consumer, deliveries: Any, outcome: Any) -> Any:
        verdicts = verdicts_of(machine, deliveries, outcome)
        return [] if isinstance(outcome, Defer) else verdicts

    patch.set(Consumer, "_verdicts_of", silent)


@TIER.fault(seeds("S15", "busy", 3), lines=(41,))
def m12_defer_by_republish(patch: Patches) -> None:
    """A requeued message is also stored again, at the end of the mailbox."""
    save = MemorySeatLog.save_attempts

    async def again(log: MemorySeatLog, mailbox: Any, record: Any) -> None:
        await save(log, mailbox, record)
        broker, topic = log._server, mailbox.topic
        box, now = broker.mailbox(mailbox), asyncio.get_running_loop().time()
        for one in [one for one in record if one.retry_in_s is None and not one.crashes]:
            for mail in box.stored(one.position - 1, 1):
                position = broker._log.of(topic).append(topic, mail.message_id, mail.body, now)
                box.put(MailboxMessage(position, mail.message_id, mail.body, broker._now()))

    patch.set(MemorySeatLog, "save_attempts", again)


@TIER.fault(seeds("S13", "busy", 4), lines=(39, 84))
def m13_defer_in_reverse(patch: Patches) -> None:
    """Messages are requeued in reverse order."""
    undispatched, verdicts_of = Consumer._give_back_waiting, Consumer._verdicts_of

    def rest(machine: Consumer, reason: str = "let go", free: bool = False) -> Any:
        return undispatched(machine, reason, free)[::-1]

    def backwards(machine: Consumer, deliveries: Any, outcome: Any) -> Any:
        verdicts = verdicts_of(machine, deliveries, outcome)
        return verdicts[::-1] if isinstance(outcome, Defer) else verdicts

    patch.set(Consumer, "_give_back_waiting", rest)
    patch.set(Consumer, "_verdicts_of", backwards)


@TIER.fault(seeds("S14", "busy", 3), lines=(38,))
def m14_nak_at_the_head(patch: Patches) -> None:
    """A failed message is requeued at the head at once, without a backoff."""
    give_back = consumer.requeue_or_dead_letter

    def at_once(one: Any, reason: str, retry_after_s: float | None = None) -> Any:
        verdict = give_back(one, reason, retry_after_s)
        return Requeue() if isinstance(verdict, Retry) else verdict

    patch.set(consumer, "requeue_or_dead_letter", at_once)


@TIER.fault(seeds("S14", "busy", 4), lines=(37,))
def m14_backoff_is_flat(patch: Patches) -> None:
    """The backoff never grows. `backoff_s` is left unpatched because the checker uses it too."""
    failed = FailureCounts.failed

    def flat(failures: FailureCounts, position: int) -> float:
        failed(failures, position)
        return failures.policy.first_s

    patch.set(FailureCounts, "failed", flat)


@TIER.fault(seeds("L3", "braked", 2), lines=(34, 35))
def m15_recalled_fetch_goes_on(patch: Patches) -> None:
    """A recalled fetch keeps reading, and the next message is handed to no consumer."""
    fetch = LeasedMailboxes.fetch
    running = []

    async def goes_on(boxes: LeasedMailboxes, attachment: Any, most: int, wait_s: float) -> Any:
        deliveries = await fetch(boxes, attachment, most, wait_s)
        if attachment.recalled and not attachment.released and not attachment.box.order.tried:
            ghost = LeasedAttachment(attachment.box)
            ghost.box.attachments.append(ghost)
            running.append(asyncio.create_task(fetch(boxes, ghost, most, 10.0)))
        return deliveries

    patch.set(LeasedMailboxes, "fetch", goes_on)


@TIER.fault(seeds("S11", "worn", 2), lines=(40, 286))
def m16_attempts_are_not_inherited(patch: Patches) -> None:
    """A new owner ignores the record of attempts, so a message that crashes it never dies."""
    patch.set(MailboxOrder, "inherit", lambda order, record, now: None)


@TIER.fault(seeds("L3", "unheard", 2), lines=(287,))
def m17_no_catch_up_after_reconnect(patch: Patches) -> None:
    """A client that lost an announcement does not ask for what it missed."""
    patch.set(SimulatedLog, "catch_up", lambda log: None)


@TIER.fault(seeds("S12", "buried", 2), lines=(43,))
def m18_no_delivery_limit(patch: Patches) -> None:
    """A message that always fails is still retried after its 25th delivery."""
    patch.set(retry_policy, "is_last_delivery", lambda one: False)
    patch.set(consumer, "exceeds_max_deliveries", lambda one: False)


@TIER.fault(seeds("S25", "buried", 2), lines=(43,))
def m19_dead_letter_after_purge(patch: Patches) -> None:
    """The message is purged before its dead letter is stored: a crash in between loses it."""
    settle = LeasedMailboxes.settle

    async def purge_first(boxes: LeasedMailboxes, verdicts: Any) -> None:
        for box in boxes._apply([one for one in verdicts if isinstance(one[1], Dead)]):
            await box.flush()
        await settle(boxes, verdicts)

    patch.set(LeasedMailboxes, "settle", purge_first)


@TIER.fault(seeds("S6", "buried", 2), lines=(43,))
def m19_dead_letter_is_not_stored(patch: Patches) -> None:
    """The broker confirms a dead letter and does not store it."""
    patch.set(memory_server.MemoryServer, "bury", lambda server, delivery, reason: None)


@TIER.fault(seeds("S8", "swarm", 10), lines=(279,))
def m20_publish_before_ensure(patch: Patches) -> None:
    """A publish to a seat without a mailbox is acknowledged and dropped."""
    patch.set(memory_server, "mailbox_of", functools.cache(lambda topic: None))


@TIER.fault(seeds("S16", "busy", 4), lines=(80,))
def m21_one_failure_naks_the_batch(patch: Patches) -> None:
    """One failed partition also fails the other partitions of its batch."""

    def all_of_it(machine: Consumer, given: signals.Ended) -> None:
        partition = machine.running
        if partition is not None and isinstance(given.outcome, Nak):
            for other in machine._waiting:
                machine._settle(machine._verdicts(other, given.outcome))
            machine._waiting = []
        Consumer._on_ended(machine, given)

    patch.item(consumer._ALWAYS, signals.Ended, all_of_it)


@TIER.fault(seeds("S17", "busy", 4), lines=(81,))
def m22_newest_first_dispatch(patch: Patches) -> None:
    """The newest conversation is handled first."""
    partitions = collection.partitions
    patch.set(collection, "partitions", lambda drain: partitions(drain)[::-1])


@TIER.fault(seeds("S5", "busy", 4), lines=(83, 139))
def m23_hold_ignored_while_collecting(patch: Patches) -> None:
    """A batch is handled although a hold was set while it was being collected."""

    def pulled(machine: Consumer, given: signals.Pulled) -> None:
        holds, machine.holds = machine.holds, {}
        Consumer._on_pulled(machine, given)
        machine.holds = holds

    patch.item(consumer._TABLE, (State.COLLECTING, signals.Pulled), pulled)
    patch.set(MailboxConsumer, "_may_start", lambda box, partition: True)  # the second check


@TIER.fault(seeds("S12", "busy", 4), lines=(45, 79))
def m24_failed_turn_is_run_again(patch: Patches) -> None:
    """A handler's exception makes the actor run the message again: two turns for one delivery."""
    run = turn.run_turn

    async def twice(handler: Any, partition: Any) -> Any:
        outcome = await run(handler, partition)
        return await run(handler, partition) if isinstance(outcome, Nak) else outcome

    patch.set(turn, "run_turn", twice)


@TIER.fault(seeds("L4", "busy", 4), lines=(45,))
def m24_handler_exceptions_escape(patch: Patches) -> None:
    """A handler's exception is never reported, and the seat waits forever for the outcome."""
    on_ended = ConsumerActor.on_turn_ended

    def lost(actor: ConsumerActor, ended: Any, sender: Any) -> None:
        if not isinstance(ended.value, Nak):
            on_ended(actor, ended, sender)

    patch.handler(ConsumerActor, "on_turn_ended", lost)
