"""Faults in starting a turn: the ledger, duplicates, the concurrency limit, missing mailboxes."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from actors.delivery import Ack, Defer
from crewlet.errors import StoreUnavailable
from crewlet.node import parts
from crewlet.queue import Publisher
from crewlet.turns.ledger.store import Ledger, LedgerRow
from crewlet.turns.runner import TurnRunner
from crewlet.turns.running import TurnRegistry
from crewlet.turns.settling.settler import TurnSettler
from tests.mutants.catalogue.cases import node, turns
from tests.mutants.mutant import Patches, Tier

TIER = Tier("dispatch")


@TIER.fault(
    turns("dispatch.py::test_each_completed_trigger_is_skipped_with_an_event"),
    lines=(86, 89),
)
def ledger_is_not_checked(patch: Patches) -> None:
    """The ledger is not checked, so a batch that outlasts its ack window is handled twice."""

    async def nothing_found(ledger: Ledger, seat: str, event_ids: Any, fence: Any = None) -> Any:
        return {}

    patch.set(Ledger, "worked", nothing_found)


@TIER.fault(turns("ledger.py::test_an_unavailable_ledger_reports_nothing_as_handled"), lines=(91,))
def unreadable_ledger_hides_work(patch: Patches) -> None:
    """An unavailable ledger is read as "already handled", so messages are acked without a turn."""
    worked = Ledger.worked

    async def pessimist(ledger: Ledger, seat: str, event_ids: Any, fence: Any = None) -> Any:
        import datetime

        try:
            await asyncio.gather(*(ledger._row(seat, id) for id in event_ids))
        except StoreUnavailable:
            now = datetime.datetime(2026, 1, 1, tzinfo=datetime.UTC)
            return {id: LedgerRow("?", id, "?", now) for id in event_ids}
        return await worked(ledger, seat, event_ids)

    patch.set(Ledger, "worked", pessimist)


@TIER.fault(turns("dispatch.py::test_only_the_new_messages_of_a_partition_run"), lines=(90,))
def ledger_is_kept_by_digest(patch: Patches) -> None:
    """The ledger matches only whole batches, so the same messages in another batch run again."""
    worked = Ledger.worked

    async def all_or_nothing(ledger: Ledger, seat: str, event_ids: Any, fence: Any = None) -> Any:
        found = await worked(ledger, seat, event_ids)
        return found if len(found) == len(event_ids) else {}

    patch.set(Ledger, "worked", all_or_nothing)


@TIER.fault(
    turns("dispatch.py::test_a_turn_is_not_acked_without_its_ledger_row"),
    lines=(91,),
)
def acknowledged_without_its_row(patch: Patches) -> None:
    """A turn is acked although its ledger row could not be written."""
    complete = TurnSettler._complete

    async def careless(
        run: TurnSettler, attempt: Any, outcome: Ack, shown: Any = (), *, stopped: bool = False
    ) -> Any:
        found = await complete(run, attempt, outcome, shown, stopped=stopped)
        return outcome if isinstance(found, Defer) else found

    patch.set(TurnSettler, "_complete", careless)


@TIER.fault(
    turns("dispatch.py::test_an_unfinished_turn_writes_no_ledger_row"),
    lines=(89, 93),
)
def recorded_before_it_is_worked(patch: Patches) -> None:
    """The ledger row is written when a turn starts, so a failed turn is never retried."""
    handled = TurnRunner._answer

    async def early(run: TurnRunner, attempt: Any) -> Any:
        await run._settler._complete(attempt, Ack())
        return await handled(run, attempt)

    patch.set(TurnRunner, "_answer", early)


@TIER.fault(
    turns("dispatch.py::test_turns_over_the_concurrency_limit_wait_in_the_process"),
    node("node.py::test_max_concurrent_limits_the_running_turns"),
    lines=(95,),
)
def concurrency_limit_is_ignored(patch: Patches) -> None:
    """There is no concurrency limit, so 100 seats that wake together make 100 model calls."""

    @asynccontextmanager
    async def open_gate(turns: TurnRegistry) -> AsyncIterator[None]:
        yield

    patch.set(TurnRegistry, "slot", open_gate)


@TIER.fault(turns("dispatch.py::test_a_cancelled_turn_gets_a_completion_event"), lines=(162,))
def cancelled_turn_records_no_end(patch: Patches) -> None:
    """The end of a turn cancelled by a stop is never recorded, because the task that should write
    it is the one being cancelled.
    """
    patch.set(Publisher, "record_soon", lambda client, event: None)


@TIER.fault(
    node("mailboxes.py::test_all_inboxes_are_created_before_any_is_attached"),
    lines=(33, 132),
)
def publish_before_ensure(patch: Patches) -> None:
    """A node starts before its mailboxes exist, so messages sent in between are dropped."""
    ensure = parts.ensure_mailboxes
    behind: list[Any] = []

    async def later(broker: Any, wanted: Any) -> Any:
        async def soon() -> None:
            await asyncio.sleep(1.0)
            await ensure(broker, wanted)

        behind.append(asyncio.ensure_future(soon()))
        return frozenset(), frozenset()

    patch.set(parts, "ensure_mailboxes", later)
