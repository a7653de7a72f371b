"""Faults of leased mailboxes: order, removal, attempts, stale servers and other groups."""

from typing import Any

from actors.consumer import leased_mailboxes
from actors.consumer.leased_mailbox import LeasedMailbox
from actors.consumer.leased_mailboxes import LeasedMailboxes
from actors.consumer.leased_reader import LeasedReader
from actors.consumer.leased_remover import Remover
from actors.machines import mailbox_order, next_turn
from actors.machines.backlogs import Backlogs
from actors.machines.mailbox_order import Attempts, MailboxOrder, OwnerRecord, Removal
from crewlet.broker.memory.seat_log import MemorySeatLog
from tests.mutants.catalogue.cases import memory, seeds
from tests.mutants.mutant import Patches, Tier

TIER = Tier("leased")


def _forget_what_is_settled(patch: Patches) -> None:
    patch.set(MailboxOrder, "inherit_settled", lambda order, ranges: None)


def model(test: str) -> str:
    return f"tests/testing/conformance/test_leased_model.py::test_{test}"


@TIER.fault(memory("leased_messages_settled_out_of_order_do_not_reach_the_successor"), lines=(284,))
def purge_through_the_last_settled(patch: Patches) -> None:
    """The purge reaches the newest settled message and deletes the open ones below it."""

    def removal(order: MailboxOrder) -> Removal | None:
        return Removal(max(order.settled), ()) if order.settled else None

    patch.set(MailboxOrder, "removal", removal)


@TIER.fault(memory("leased_messages_settled_out_of_order_do_not_reach_the_successor"), lines=(284,))
def settled_above_an_open_one_stays(patch: Patches) -> None:
    """Only purges are sent, so the next owner repeats what was settled behind a retry."""
    remove = MemorySeatLog.remove

    async def purge_only(log: MemorySeatLog, mailbox: Any, removal: Removal) -> None:
        await remove(log, mailbox, Removal(removal.through, ()))

    patch.set(MemorySeatLog, "remove", purge_only)
    _forget_what_is_settled(patch)


@TIER.fault(memory("leased_a_verdict_after_the_release_reaches_the_successor"), lines=(284,))
def hand_off_before_the_removal(patch: Patches) -> None:
    """A hand-off does not wait for the purge, and the successor repeats the last turn."""

    async def at_once(remover: Remover) -> None:
        pass

    patch.set(Remover, "flush", at_once)
    _forget_what_is_settled(patch)


@TIER.fault(memory("leased_an_owner_writes_nothing_after_an_abandon"), lines=(280, 284))
def abandon_keeps_the_mailbox(patch: Patches) -> None:
    """A fenced owner goes on deleting messages and recording attempts."""
    patch.set(LeasedMailboxes, "abandon", lambda boxes, attachment: attachment.recall())


@TIER.fault(memory("leased_a_due_retry_waits_behind_a_hundred_new_messages"), lines=(285,))
def due_retries_go_first(patch: Patches) -> None:
    """Messages that always fail delay the new messages of other conversations."""
    patch.set(mailbox_order, "OVERDUE_S", 0.0)


@TIER.fault(memory("leased_one_overdue_retry_a_minute_goes_before_new_messages"), lines=(285,))
def retries_starve(patch: Patches) -> None:
    """A mailbox that never runs empty never retries."""
    patch.set(mailbox_order, "OVERDUE_S", float("inf"))


@TIER.fault(memory("leased_a_backoff_survives_a_hand_off"), lines=(285,))
def hand_off_forgets_the_backoff(patch: Patches) -> None:
    """The next owner retries every failed message at once, before new ones."""
    inherit = MailboxOrder.inherit

    def at_the_head(order: MailboxOrder, record: Any, now: float) -> None:
        inherit(order, [Attempts(one.position, one.deliveries, one.crashes) for one in record], now)

    patch.set(MailboxOrder, "inherit", at_the_head)


@TIER.fault(memory("leased_a_crash_counts_only_the_turns_that_began"), lines=(286,))
def crash_counts_the_whole_batch(patch: Patches) -> None:
    """A message that crashes the process uses up the deliveries of all that was fetched with it."""
    begin = LeasedMailbox.begin

    async def whole_batch(box: LeasedMailbox, positions: Any) -> None:
        await begin(box, list(box.order._in_flight))

    patch.set(LeasedMailbox, "begin", whole_batch)


@TIER.fault(memory("leased_turns_that_crashed_repeatedly_run_one_at_a_time"), lines=(286,))
def crashers_are_not_isolated(patch: Patches) -> None:
    """A turn that runs beside a crashing one becomes a dead letter with it."""
    patch.set(leased_mailboxes, "ISOLATE_AFTER", 1000)


@TIER.fault(model("a_message_arrives_however_long_a_deposed_leader_answers"), lines=(288,))
def empty_answer_moves_the_cursor(patch: Patches) -> None:
    """The owner believes a stale server's empty answer, and later purges the skipped message."""
    scan = LeasedReader._scan

    async def believing(box: LeasedReader, most: int) -> Any:
        if not (page := await scan(box, most)):
            box.order.cursor = max(box.order.cursor, box._checked)
        return page

    patch.set(LeasedReader, "_scan", believing)


@TIER.fault(
    model("a_stale_replica_does_not_bring_back_what_the_previous_owner_deleted"), lines=(284, 288)
)
def replicas_answer_every_read(patch: Patches) -> None:
    """A replica that lags gives the new owner messages that its predecessor has deleted."""
    page = LeasedReader._page

    async def from_any(box: LeasedReader, after: int, most: int, *, leader: bool) -> Any:
        return await page(box, after, most, leader=False)

    patch.set(LeasedReader, "_page", from_any)
    _forget_what_is_settled(patch)


@TIER.fault(memory("leased_another_group_gets_every_message_that_the_owner_settles"), lines=(289,))
def owner_deletes_for_every_group(patch: Patches) -> None:
    """The owner's purge also takes the messages from the other groups of the topic."""

    async def everywhere(log: MemorySeatLog, mailbox: Any, removal: Removal) -> None:
        for box in log._server.matching(mailbox.topic):
            box.remove(removal)

    patch.set(MemorySeatLog, "remove", everywhere)


@TIER.fault(seeds("S27", "undone", 2), lines=(1100,))
def a_deletion_is_trusted(patch: Patches) -> None:
    """A new owner takes each stored message for an open one."""
    _forget_what_is_settled(patch)


@TIER.fault(seeds("S27", "undone", 6), lines=(1100,))
def a_dead_letter_is_purged_unrecorded(patch: Patches) -> None:
    """A dead letter is recorded as settled only when the seat's next turn begins."""
    apply = LeasedMailbox.apply

    def unrecorded(box: LeasedMailbox, delivery: Any, verdict: Any, now: float) -> None:
        apply(box, delivery, verdict, now)
        box.remover.record_first = False

    patch.set(LeasedMailbox, "apply", unrecorded)


@TIER.fault(seeds("S11", "overwritten", 4), lines=(1102,))
def attempts_have_no_fence(patch: Patches) -> None:
    """A node that wakes from a freeze overwrites what the seat's next owner has recorded."""

    def unfenced(log: MemorySeatLog, mailbox: Any, record: Any) -> None:
        log._server.mailbox(mailbox).attempts = OwnerRecord.of(record)

    patch.set(MemorySeatLog, "send_attempts", unfenced)


@TIER.fault(seeds("S34", "backlog", 4, first=4), lines=(3981,))
def a_new_message_overtakes_its_backlog(patch: Patches) -> None:
    """Once a conversation is no longer skipped, its new messages go before those of its backlog."""
    add = Backlogs.add

    def only_while_skipped(backlogs: Backlogs, name: str, previous: int, position: int) -> bool:
        return name in backlogs.skipped and add(backlogs, name, previous, position)

    patch.set(Backlogs, "add", only_while_skipped)


@TIER.fault(seeds("S35", "backlog", 2, first=2), lines=(3981,))
def a_mailbox_ignores_what_is_skipped(patch: Patches) -> None:
    """The consumer makes room for other conversations, and gets the whole backlog instead."""
    patch.set(LeasedMailbox, "skip", lambda box, conversations, decode: None)


@TIER.fault(seeds("L13", "backlog", 2, first=2), lines=(3980,))
def a_backlog_is_never_skipped(patch: Patches) -> None:
    """One conversation's messages fill all that is fetched ahead, and a free slot stays idle."""
    window = next_turn.window

    def without_skipping(waiting: Any, options: Any, *, can_skip_conversations: bool) -> Any:
        return window(waiting, options, can_skip_conversations=False)

    patch.set(next_turn, "window", without_skipping)
