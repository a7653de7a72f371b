"""Adds `workspace.forge` to a node: issues become items, and checked work a pull request.

The tracker and the HTTP clients are imported on first use.
"""

from functools import partial

import structlog

from actors.admin import Refused
from actors.consumer.leased_mailbox import is_leased
from actors.delivery import Defer, FreeDefer
from actors.fleet.lease import SeatLease
from actors.ports import BrokerError
from actors.retry import level_of
from crewlet.company import Company
from crewlet.company.sections.forge import FORGES
from crewlet.errors import CrewletError
from crewlet.events import Event, types
from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.forge.forges import (
    Forges,
    address_for,
    reason_of,
    seats_by_repository,
)
from crewlet.features.landing.forge.threads import LinkedThreads
from crewlet.features.landing.forge.vendors import times
from crewlet.features.monitoring.alarms.feature import NodeAlarms
from crewlet.features.monitoring.alarms.lasting import FailureTracker
from crewlet.features.outbound.failure import PostFailed
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.feature import Companion, Host, Parts, Singleton
from crewlet.sources.native import TRACKER
from crewlet.turns.attempt import Stopped
from crewlet.turns.contract.turn import Outcome, Turn, state_of
from crewlet.turns.hooks import Call, TurnHooks
from crewlet.turns.messages.outsiders import GUESTS_TOOLS
from crewlet.turns.pending import PendingTurn

log = structlog.get_logger(__name__)


async def setup(host: Host) -> Parts:
    forges = Forges(host)
    fix = "remove the cause; the node then reads what it has missed"
    alarm = host.use(NodeAlarms).lasting("forge_failing", "issues are not followed", fix)
    guard = TurnHooks(guards=(partial(_guard, forges),)).only_for(_is_on_forge)
    return Parts(
        singletons=(
            Singleton("forge", partial(_poll_often, forges, alarm), when=seats_by_repository),
        ),
        companions=(Companion("follower", partial(_follow, forges), partial(_has_forge, host)),),
        provides=(LinkedThreads(forges),),
        follow=(forges.follow,),
        listeners=(partial(_on_webhook, forges),),
        hooks=guard + TurnHooks(wrap=(partial(_limit_tools, forges),)),
    )


def _is_on_forge(company: Company, handle: str) -> bool:
    return address_for(company, handle) is not None


def _has_forge(host: Host, handle: str) -> bool:
    return _is_on_forge(host.company(), handle)


async def _follow(forges: Forges, handle: str, lease: SeatLease) -> None:
    """Follow the pull requests of a seat while this node holds the seat."""
    from crewlet.features.landing.forge.pulls.watcher import PullWatcher

    controllers = forges.host.find(LandingControllers)
    assert controllers is not None
    await PullWatcher(forges, controllers.of(handle, lease.fence), lease).run()


async def _poll_often(forges: Forges, alarm: FailureTracker, lease: SeatLease) -> None:
    """Poll each repository in a loop, on one node. `alarm` is raised while a poll fails.

    Several seats may share a repository, which is then polled once, as the first of them.
    """
    clock = forges.host.clock
    sweep_at = clock.monotonic() + times.FIRST_SWEEP_S
    try:
        while True:
            # If a webhook raises this counter meanwhile, `wait_for_next_read` below ends early.
            wakeups = forges.wakeups
            seats = [first for first, *_ in seats_by_repository(forges.host.company()).values()]
            if reasons := [why for seat in seats if (why := await _poll(forges, seat, lease))]:
                alarm.failed(reasons[0])
            else:
                alarm.ended()
            if clock.monotonic() >= sweep_at:
                await _sweep(forges)
                sweep_at = clock.monotonic() + times.SWEEP_S
            await forges.wait_for_next_read(wakeups)
    finally:
        alarm.ended()


async def _poll(forges: Forges, seat: str, lease: SeatLease) -> str:
    """Read the repository's new issues and comments, and post what is due.

    Return an error or ''.
    """
    from crewlet.features.landing.forge.hints import HintPoster
    from crewlet.features.landing.forge.intake.reading import Intake
    from crewlet.features.landing.forge.replies import post_replies
    from crewlet.features.landing.forge.status import StatusUpdater
    from crewlet.features.landing.polling.failures import ThreadFailures

    try:
        async with forges.of(seat) as forge:
            failures = ThreadFailures(forge.api, forge.address.name)
            await Intake(forges, forge).poll(failures)
            if lease.may_start(forges.host.clock.monotonic()):
                await StatusUpdater(forges, forge, failures).update()
                await post_replies(forges, forge, failures)
                await HintPoster(forges, forge).post(failures)
    except (PostFailed, CrewletError, BrokerError, Refused, TimeoutError) as error:
        return reason_of(error)
    return failures.summary()


async def _sweep(forges: Forges) -> None:
    from crewlet.features.landing.forge.sweep import sweep

    try:
        await sweep(forges)
    except (CrewletError, BrokerError, Refused, TimeoutError) as error:
        log.log(level_of(error), "forge_links_not_swept", error=str(error))


def _on_webhook(forges: Forges, topic: str, event: Event) -> None:
    """Bring the next poll forward when a forge's webhook arrives."""
    if event.type == types.RAW_WEBHOOK and event.source in FORGES:
        forges.wakeups += 1


async def _guard(forges: Forges, work: PendingTurn) -> Defer | None:
    """Before a turn, skip the forge's events that need none (guard.py). On an error, defer."""
    address = address_for(forges.host.company(), work.seat.handle)
    if address is None or work.adopted_turn:
        return None
    from crewlet.features.landing.forge.guard import skip_events

    try:
        await skip_events(forges, work, address)
    except CrewletError as error:
        defer = FreeDefer if is_leased(work.messages[0].delivery) else Defer
        return defer(f"cannot read the items of {address.name}: {error}", times.MIN_READ_GAP_S)
    return None


async def _limit_tools(forges: Forges, call: Call, turn: Turn) -> Outcome | Stopped:
    """Run a turn. If it is on an item, `_limit_for` may limit the tools meant for `insiders`."""
    item = turn.work_item
    if item is not None and item.backend == TRACKER and forges.is_used:
        state_of(turn).insiders_limit = partial(_limit_for, forges, item.id)
    return await call(turn)


async def _limit_for(forges: Forges, key: str) -> tuple[str, ...]:
    """Return the name prefixes to which the tools for `insiders` are limited, or () for none.

    The limit applies if a stranger on the forge may have written the item `key` or a comment on it,
    or if the item cannot be found.
    """
    item = await read_item(forges.host.state_logs, key, stale=True)
    if item is None or item.opened_by.partition(":")[0] in FORGES:
        return GUESTS_TOOLS
    return GUESTS_TOOLS if (await forges.links.of_item(item.id)).has_outsider_text else ()
