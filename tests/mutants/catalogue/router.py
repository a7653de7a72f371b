"""Faults in routing a vendor's delivery to the seats that it wakes."""

import asyncio
import itertools
from typing import Any

from crewlet.broker.coordination.store import CLAIMS
from crewlet.events import ids
from crewlet.inbound import batch_routing as drained
from crewlet.inbound import router
from crewlet.inbound.followers import Followers, FollowersSnapshot
from crewlet.inbound.recipients import Routing
from crewlet.inbound.router import Router
from tests.mutants.catalogue.cases import inbound
from tests.mutants.mutant import Patches, Tier

TIER = Tier("router")


@TIER.fault(
    inbound("router.py::test_a_failed_recipient_blocks_no_other_and_is_retried"),
    lines=(129,),
)
def claimed_before_the_wakes(patch: Patches) -> None:
    """A delivery is claimed on arrival, so after a failure its retry wakes no seat."""
    route = Router._route

    async def claim(service: Router, event: Any, raw: Any, parsed: Any) -> Any:
        await service._store.put(CLAIMS, router._dedup_key(raw), event.id.encode())
        return await route(service, event, raw, parsed)

    patch.set(Router, "_route", claim)


@TIER.fault(
    inbound("router.py::test_routing_a_delivery_twice_publishes_nothing_new"),
    lines=(130,),
)
def wakes_have_fresh_ids(patch: Patches) -> None:
    """Wakes get new ids, so a crash between the wakes and the claim wakes every seat again."""
    number = itertools.count()

    def fresh(*parts: object) -> str:
        return ids.derived_id(*parts, next(number))

    patch.set(router, "derived_id", fresh)


@TIER.fault(
    inbound("router.py::test_a_failed_recipient_blocks_no_other_and_is_retried"),
    lines=(129,),
)
def one_failed_wake_stops_the_rest(patch: Patches) -> None:
    """A failed publish to one inbox keeps the remaining seats from being woken."""
    reach = Router._notify
    failed: list[str] = []
    one = asyncio.Lock()

    async def or_none(
        service: Router, event: Any, index: int, found: Any, recipient: Any, delivery: str
    ) -> str | None:
        async with one:
            if failed:
                return failed[0]
            failure = await reach(service, event, index, found, recipient, delivery)
            failed.extend([failure] if failure else [])
            return failure

    patch.set(Router, "_notify", or_none)


@TIER.fault(inbound("router.py::test_unreadable_followers_cause_a_retry"), lines=(129,))
def unreadable_followers_count_as_none(patch: Patches) -> None:
    """While the store is unavailable, a conversation is treated as having no followers."""
    look, joined = Followers.look, Followers.joined

    async def nothing_found(followers: Followers, identity: str, *, at: Any) -> Any:
        try:
            return await look(followers, identity, at=at)
        except router.StoreUnavailable:
            return FollowersSnapshot()

    async def in_vain(
        followers: Followers, identity: str, seats: Any, *, at: Any, seen: Any = None
    ) -> None:
        try:
            await joined(followers, identity, seats, at=at, seen=seen)
        except router.StoreUnavailable:
            return

    patch.set(Followers, "mark_seen", lambda followers, identity: False)
    patch.set(Followers, "look", nothing_found)
    patch.set(Followers, "joined", in_vain)


@TIER.fault(inbound("router.py::test_every_skipped_recipient_is_recorded"), lines=(127,))
def drops_are_silent(patch: Patches) -> None:
    """A dropped recipient is not recorded, so a wrong handle goes unnoticed."""
    recipients = router.recipients

    def woken_only(notification: Any, company: Any, followers: Any = ()) -> Routing:
        return Routing(wake=recipients(notification, company, followers).wake)

    patch.set(router, "recipients", woken_only)


@TIER.fault(inbound("router.py::test_the_company_is_read_anew_for_each_delivery"), lines=(123,))
def company_is_read_once(patch: Patches) -> None:
    """The router reads the company once, so a new seat is woken only after a restart."""
    routing = Router._routing

    async def remembered(service: Router, notification: Any) -> Any:
        company = service._company()
        service._company = lambda: company
        return await routing(service, notification)

    patch.set(Router, "_routing", remembered)


@TIER.fault(
    inbound("batch_routing.py::test_an_addressed_seat_follows_later_deliveries_of_the_same_batch"),
    lines=(115,),
)
def batch_is_routed_out_of_order(patch: Patches) -> None:
    """The deliveries of one batch are routed in any order, even within a conversation."""

    def at_once(keys: Any) -> Any:
        return [frozenset[int]() for _ in keys]

    patch.set(drained, "predecessors", at_once)
