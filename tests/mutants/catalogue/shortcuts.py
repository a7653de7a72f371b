"""Faults in the shortcuts of a turn: writes and reads that are skipped although they are needed."""

from typing import Any

from actors.consumer.leased_mailbox import LeasedMailbox
from crewlet.broker.memory.client import MemoryClient
from crewlet.broker.queue.publisher import Publisher
from crewlet.inbound.followers import Followers
from crewlet.inbound.recent_deliveries import RecentDeliveries
from crewlet.storage.event_store import backlog
from crewlet.storage.statelog.copy.applier import Applier
from crewlet.storage.statelog.sqlite.store import Store
from crewlet.turns.ledger.keys import LedgerKeys
from tests.mutants.catalogue.cases import node
from tests.mutants.mutant import Patches, Tier

TIER = Tier("shortcuts")


def case(name: str) -> str:
    return node(f"shortcuts.py::test_{name}")


def broker(name: str) -> str:
    return f"tests/broker/test_shortcuts.py::test_{name}"


def repeat(at: str) -> str:
    return case(f"a_repeat_is_skipped_on_any_node_for_five_minutes[{at}-280]")


@TIER.fault(case("listeners_subscribers_and_the_store_get_what_is_not_written"), lines=(18, 19))
def unwritten_events_are_dropped(patch: Patches) -> None:
    """An event that no mailbox needs reaches no listener, subscriber or event store either."""
    patch.set(Publisher, "broadcast", lambda queue, topic, event: None)


@TIER.fault(
    case("a_new_mailbox_of_another_group_gets_the_next_event[webhook]"),
    case("a_new_mailbox_of_another_group_gets_the_next_event[reflect]"),
    lines=(18, 28),
)
def other_groups_are_overlooked(patch: Patches) -> None:
    """A write is skipped although another group has a mailbox on the topic."""

    async def always(client: MemoryClient, mailbox: Any) -> bool:
        return client._broker.find(mailbox) is not None

    patch.set(MemoryClient, "is_only_mailbox", always)


@TIER.fault(repeat("newcomer"), repeat("successor"), lines=(130,))
def recent_deliveries_are_not_loaded(patch: Patches) -> None:
    """A new node does not learn what another one has routed without claims."""
    patch.set(RecentDeliveries, "_remember_event", lambda recent, body: None)


@TIER.fault(repeat("survivor"), repeat("full"), lines=(130,))
def claims_are_ignored_when_alone(patch: Patches) -> None:
    """A node that is alone reads no claims, although some have not expired."""
    patch.set(RecentDeliveries, "_expect_stored", lambda recent: None)


@TIER.fault(
    case("a_known_conversation_keeps_its_followers_on_a_node_that_has_not_met_it"), lines=(115,)
)
def an_unmet_conversation_is_new(patch: Patches) -> None:
    """A conversation that this node has not met is routed as if it had no followers."""
    started = Followers.started

    async def always(followers: Followers, identity: str, seats: Any, *, at: Any) -> bool:
        await started(followers, identity, seats, at=at)
        return True

    patch.set(Followers, "started", always)


@TIER.fault(case("the_next_owner_finds_old_rows_after_it_has_listed_the_ledger"), lines=(89,))
def an_owner_knows_only_its_own_rows(patch: Patches) -> None:
    """The keys of earlier owners count as free, so a repeated trigger runs again."""
    listed = LedgerKeys.listed
    patch.set(LedgerKeys, "listed", lambda keys, seat, fence, found: listed(keys, seat, fence, ()))


@TIER.fault(broker("an_own_message_does_not_overtake_that_of_another_client[memory]"), lines=(288,))
def an_own_message_skips_unread_ones(patch: Patches) -> None:
    """A node hands its own message over although an earlier one has not been read."""
    offer = LeasedMailbox.offer
    patch.set(LeasedMailbox, "offer", lambda box, message, previous: offer(box, message, 0))


@TIER.fault(
    "tests/storage/event_store/test_linger.py::test_at_a_low_rate_a_commit_follows_after_50_ms[6-0.05]",
    lines=(182,),
)
def every_commit_waits_long(patch: Patches) -> None:
    """The event store waits 250 ms at any rate, so a kill loses more events."""
    patch.set(backlog, "BUSY_RATE", 0)


def small(name: str) -> str:
    return f"tests/storage/statelog/test_small_writes.py::test_{name}"


@TIER.fault(small("the_loop_makes_no_checkpoint_and_the_wal_stays_short"), lines=(690,))
def every_small_write_is_on_the_loop(patch: Patches) -> None:
    """Small commits never go to the thread, so no checkpoint ends the WAL."""

    async def at_once(store: Store, job: Any) -> Any:
        return job(store._connection())

    patch.set(Store, "write_small", at_once)


@TIER.fault(small("after_a_failed_commit_the_copy_steps_back_and_applies_again"), lines=(690,))
def a_lost_group_goes_unnoticed(patch: Patches) -> None:
    """The applier keeps its position after a failed commit, so the copy skips those records."""
    patch.set(Applier, "_on_group_undone", lambda applier, error: None)
