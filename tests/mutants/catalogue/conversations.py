"""Faults in what a turn sees of a conversation, and in what the ledger records of a turn."""

import asyncio
from datetime import datetime
from typing import Any

from msgspec import structs

from crewlet.agents.handlers import command
from crewlet.errors import StoreUnavailable
from crewlet.inbound import lookup
from crewlet.inbound.rate_limit import RateLimiter
from crewlet.inbound.router import Router
from crewlet.turns.contract import outcomes
from crewlet.turns.messages import coalesce
from crewlet.turns.runner import TurnRunner
from crewlet.turns.settling.completion import CompletionRecorder
from crewlet.turns.stages import CoalesceMessages
from tests.mutants.catalogue.cases import inbound, turns
from tests.mutants.mutant import Patches, Tier

TIER = Tier("conversations")


@TIER.fault(
    turns("coalesce.py::test_a_superseded_body_is_its_lead_and_the_last_one_keeps_its_text"),
    lines=(99,),
)
def stale_texts_are_kept(patch: Patches) -> None:
    """A description that was edited five times appears five times in the digest."""
    bullet = coalesce._bullet

    def whole(one: Any, later: Any) -> str:
        return bullet(structs.replace(one, lead=""), later)

    patch.set(coalesce, "_bullet", whole)


@TIER.fault(
    turns("coalesce.py::test_the_same_text_from_two_senders_is_kept_twice[ben]"), lines=(100,)
)
def equal_texts_of_two_senders_are_merged(patch: Patches) -> None:
    """The first `+1` is dropped as a repeat when a different sender also writes `+1`."""

    def by_text(one: Any, later: Any) -> bool:
        return any(other.salient.strip() == one.salient.strip() for other in later)

    patch.set(coalesce, "_is_repeated", by_text)


@TIER.fault(turns("coalesce.py::test_long_texts_are_not_truncated"), lines=(101,))
def long_texts_are_cut(patch: Patches) -> None:
    """Long texts are truncated in the digest, so the handler sees only part of a stack trace."""
    bullet = coalesce._bullet

    def short(one: Any, later: Any) -> str:
        return bullet(structs.replace(one, body=one.body[:2000]), later)

    patch.set(coalesce, "_bullet", short)


@TIER.fault(
    turns("coalesce.py::test_the_depth_is_that_of_the_deepest_and_the_trace_that_of_the_first"),
    lines=(104,),
)
def merge_loses_the_delegation_depth(patch: Patches) -> None:
    """A merged trigger takes the first event's depth, so a deep event can wake seats forever."""
    trigger = coalesce._trigger

    def first_ones(events: Any, constituents: Any, text: str) -> Any:
        return trigger(events[:1] or events, constituents, text)

    patch.set(coalesce, "_trigger", first_ones)


@TIER.fault(
    turns("coalesce_stage.py::test_the_rest_is_republished_before_the_first_message_runs"),
    lines=(106,),
)
def unmergeable_rest_is_requeued_late(patch: Patches) -> None:
    """The rest of an unmergeable partition is requeued late, after the first message's turn."""
    requeue = CoalesceMessages._requeue

    async def later(step: CoalesceMessages, handle: str, letter: Any) -> None:
        asyncio.get_running_loop().call_later(
            1.0, lambda: asyncio.ensure_future(requeue(step, handle, letter))
        )

    patch.set(CoalesceMessages, "_requeue", later)


@TIER.fault(
    turns("guard_events.py::test_a_message_answered_by_a_later_turn_is_skipped_with_an_event"),
    lines=(92,),
)
def shown_messages_are_forgotten(patch: Patches) -> None:
    """A failed message that a later turn answered in its thread is answered again on its retry."""
    record = CompletionRecorder.record

    async def triggers_only(
        completions: CompletionRecorder, turn: Any, fence: Any, shown: Any = ()
    ) -> Any:
        return await record(completions, turn, fence)

    patch.set(CompletionRecorder, "record", triggers_only)


@TIER.fault(
    turns("guard_events.py::test_a_peer_outage_is_not_a_panic[StoreUnavailable]"), lines=(91, 94)
)
def store_outage_abandons_the_turn(patch: Patches) -> None:
    """A store outage is treated as a panic, so the messages of running turns count as handled."""
    run = TurnRunner.run

    async def panicky(turns: TurnRunner, work: Any) -> Any:
        try:
            return await run(turns, work)
        except StoreUnavailable as error:
            return await turns._settler.settle_panic(work, "turn-?", work.trigger.trace, error)

    patch.set(TurnRunner, "run", panicky)


@TIER.fault(
    inbound("rate_limit.py::test_a_failing_store_allows_the_notification[error0]"),
    lines=(109,),
)
def unreadable_rate_drops_everything(patch: Patches) -> None:
    """While the store is unavailable, the rate limiter drops every notification of the company."""
    counts = RateLimiter._admit

    async def closed(valve: RateLimiter, agent_id: str, limit: int, wake: str, at: Any) -> bool:
        try:
            return await counts(valve, agent_id, limit, wake, at)
        except StoreUnavailable:
            return False

    patch.set(RateLimiter, "_admit", closed)


@TIER.fault(
    inbound("rate_limit.py::test_notifications_over_the_limit_are_recorded_as_skipped"),
    lines=(109, 127),
)
def rate_limit_records_no_skip(patch: Patches) -> None:
    """A notification over the rate limit is dropped without a record."""
    too_many = Router._rate_limited

    async def silent(router: Router, event: Any, index: int, recipient: Any, wake: str) -> bool:
        skip, router._skip = router._skip, _nothing  # type: ignore[method-assign]
        try:
            return await too_many(router, event, index, recipient, wake)
        finally:
            router._skip = skip  # type: ignore[method-assign]

    patch.set(Router, "_rate_limited", silent)


@TIER.fault(
    inbound("rate_limit.py::test_a_retried_delivery_does_not_use_the_limit_twice"),
    lines=(109,),
)
def a_wake_counts_in_every_pass(patch: Patches) -> None:
    """Each retry of a partly failed delivery counts against the rate limit of its other seats."""
    lets = RateLimiter._admit

    async def forgetful(
        valve: RateLimiter, agent_id: str, limit: int, wake: str, at: datetime
    ) -> bool:
        return await lets(valve, agent_id, limit, f"{wake}-{at.timestamp():.0f}", at)

    patch.set(RateLimiter, "_admit", forgetful)


@TIER.fault(
    "tests/agents/handlers/test_stated_outcomes.py::test_printed_text_is_always_an_answer",
    lines=(275,),
)
def stdout_is_parsed_as_an_outcome(patch: Patches) -> None:
    """A command's printed text is parsed as an outcome, so a comment can make the model suspend the
    turn and hold its seat.
    """
    said = command.said

    def credulous(text: str, *, is_cut: bool = False) -> Any:
        if text.startswith("{"):
            return outcomes.written(text.encode(), "")
        return said(text, is_cut=is_cut)

    patch.set(command, "said", credulous)


async def _nothing(*_: Any) -> None:
    return None


@TIER.fault(
    inbound("lookup.py::test_a_failed_lookup_is_recorded_and_only_routes_apply[never]"),
    lines=(129,),
)
def lookup_has_no_timeout(patch: Patches) -> None:
    """A lookup has no timeout, so a hanging vendor API blocks the router and later deliveries."""
    patch.set(lookup, "LOOKUP_S", 10.0**5)
