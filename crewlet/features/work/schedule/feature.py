"""What schedules add to a node: the scheduler, hooks for their turns, and the verbs."""

import asyncio
import secrets
from collections.abc import Sequence
from functools import partial
from typing import Final

from msgspec import Struct

from actors.admin import Caller, Refused
from actors.fleet.lease import SeatLease
from actors.ports import NoMailbox
from crewlet import topics
from crewlet.company import Company
from crewlet.company.schedule_entry import Schedule
from crewlet.features.work.schedule import events
from crewlet.features.work.schedule.dispatches import Dispatch
from crewlet.features.work.schedule.fires import Fire, next_fire
from crewlet.features.work.schedule.guard import skip_stale
from crewlet.features.work.schedule.results import LastResults, ScheduleResult, note_turn
from crewlet.features.work.schedule.scheduler import PUBLISH_TIMEOUT_S, Scheduler
from crewlet.features.work.schedule.skipped_times import with_skipped_times
from crewlet.features.work.schedule.state import EntryState, ScheduleState, ScheduleStateStore
from crewlet.framework.feature import Host, Parts, Singleton
from crewlet.framework.operation import ACT, MAX_QUOTED_CHARS, Done, Nothing, Rows, Verbs
from crewlet.turns.contract.turn import Turn
from crewlet.turns.hooks import TurnHooks

MAX_LISTED_COMMANDS: Final = 3
"""Maximum number of commands that a note lists."""


class ScheduleRow(Struct, frozen=True):
    """One schedule. `next` and `last` are local times of its zone, with their offset.

    `outcome` is the result of `last`; both are empty before the first fire. `note` says what to do
    if there is a problem. `results` has each target's last turn that has ended. Without
    `results_complete`, some could not be read, and may be missing or out of date."""

    scope: str
    name: str
    cron: str
    zone: str
    target: str
    targets: tuple[str, ...]
    next: str
    last: str
    outcome: str
    since: str
    note: str = ""
    results: tuple[ScheduleResult, ...] = ()
    results_complete: bool = True


class RunNow(Struct, frozen=True, forbid_unknown_fields=True):
    """`scope` is a handle or a unit's path. It is needed if several schedules have the name."""

    name: str
    scope: str = ""


VERBS: Final = Verbs[Host]()


async def setup(host: Host) -> Parts:
    scheduler = Scheduler(host.company, host.queue, host.store, host.clock, host.node_id)
    hooks = TurnHooks(guards=(partial(skip_stale, host),), prepare=(partial(_prepare, host),))

    async def run(lease: SeatLease) -> None:
        async with asyncio.TaskGroup() as group:
            if host.run_timers is not None:
                group.create_task(host.run_timers(lease))
            await host.chores.run(scheduler.chore(lease))

    async def follow(company: Company) -> None:
        scheduler.revised.set()

    return Parts(
        verbs=VERBS.bound(host),
        singletons=(Singleton("scheduler", run),),
        follow=(follow,),
        hooks=hooks,
    )


async def _prepare(host: Host, turn: Turn) -> Turn:
    """If a schedule sent the turn's task, note that the turn has begun.

    A seat with a model is also told which due times were skipped.
    """
    if not events.is_task(turn.events[0]):
        return turn
    await note_turn(host.store, turn)
    return await with_skipped_times(host.store, turn) if host.has_model(turn.seat.handle) else turn


@VERBS.add("schedule.ls", Nothing, route="GET /schedules", about="Schedules", row=ScheduleRow)
async def schedules(host: Host, _: Nothing, caller: Caller) -> Rows:
    """Combine the schedules of this node's company with their state in the store."""
    state = await ScheduleStateStore(host.store).read() or ScheduleState(looked=host.clock.now())
    known = state.entries
    entries = state.identified(host.company().schedules)
    results = LastResults(host, known)
    await results.read(entries)
    for entry in entries:
        yield _row(host, entry, known.get(entry.id), results)


@VERBS.add(
    "schedule.run",
    RunNow,
    target=lambda args: args.name,
    people_only=True,
    route=ACT,
    about="Send a schedule's task now",
    row=Done,
    counts_as="harmless",
)
async def run_now(host: Host, args: RunNow, caller: Caller) -> Rows:
    """It stores no dispatch, so the next regular fire still happens, even in the same minute."""
    fire = Fire(_named(host.company().schedules, args), host.clock.now())
    for target in fire.entry.targets:
        key = f"now.{secrets.token_hex(16)}"
        dispatch = Dispatch(
            key=key, label=fire.label, target=target, at=fire.at, due=fire.at, node=host.node_id
        )
        try:
            task = events.task(fire, dispatch, regular=False)
            await host.queue.publish(topics.inbox(target), task, within_s=PUBLISH_TIMEOUT_S)
        except NoMailbox:
            yield Done(target=target, node=host.node_id, changed=False, note=_note([target]))
        else:
            yield Done(target=target, node=host.node_id, changed=True, note="it has the task")


def _named(entries: Sequence[Schedule], args: RunNow) -> Schedule:
    """Return the one schedule with that name and scope. Raises Refused for none, or several."""
    named = [one for one in entries if one.name == args.name]
    found = [one for one in named if args.scope in ("", one.scope, f"{one.scope_type} {one.scope}")]
    if len(found) > 1:
        scopes = ", ".join(f"{one.scope_type} {one.scope}" for one in found[:MAX_LISTED_COMMANDS])
        why = f"{len(found)} schedules have this name; give a scope, such as {scopes}"
        raise Refused("bad_args", why, exit=2)
    if not found:
        where = f" in {args.scope[:MAX_QUOTED_CHARS]!r}" if args.scope else ""
        why = f"there is no schedule {args.name[:MAX_QUOTED_CHARS]!r}{where}"
        raise Refused("not_found", f"{why}; `crewlet schedule ls` shows all")
    return found[0]


def _row(
    host: Host, entry: Schedule, known: EntryState | None, results: LastResults
) -> ScheduleRow:
    upcoming = next_fire(entry, host.clock.now())
    return ScheduleRow(
        scope=f"{entry.scope_type} {entry.scope}",
        name=entry.name,
        cron=entry.cron,
        zone=entry.zone,
        target="" if entry.scope_type == "role" else entry.target,
        targets=entry.targets,
        next="" if upcoming is None else upcoming.label,
        last="" if known is None else known.last,
        outcome="" if known is None else known.outcome,
        since="" if known is None else known.since.isoformat(timespec="seconds"),
        note="" if known is None else _note(known.without),
        results=results.of(entry),
        results_complete=results.is_complete(entry),
    )


def _note(without: Sequence[str]) -> str:
    """Name the seats whose tasks were lost because they had no inbox, and the fix."""
    if not without:
        return ""
    commands = " and ".join(
        f"`crewlet seat attach {handle}`" for handle in without[:MAX_LISTED_COMMANDS]
    )
    more = (
        f", and so on for {len(without) - MAX_LISTED_COMMANDS} more"
        if len(without) > MAX_LISTED_COMMANDS
        else ""
    )
    return f"no mailbox: {', '.join(without)}; {commands} creates one{more}, before the next fire"
