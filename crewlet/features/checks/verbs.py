"""What a person reads before a decision: an item's branches, and the diff of one."""

from __future__ import annotations

from typing import Final

from msgspec import Struct, structs

from actors.admin import Caller, Refused
from crewlet.agents.workspaces.git import GitFailed
from crewlet.errors import SeatBlocked
from crewlet.features.checks.diff import Diff, diff_of
from crewlet.features.checks.evidence import Work, read_work
from crewlet.features.domains.verbs import refused
from crewlet.features.feature import Host
from crewlet.features.operation import SHOWN, Rows, Verbs, agent_of
from crewlet.features.tracker.lookup import read_item
from crewlet.storage.statelog.refusals import LogRefusal
from crewlet.turns.runs.events import ended
from crewlet.turns.runs.publication import MERGE, publication_of

VERBS: Final = Verbs[Host]()


class OfItem(Struct, frozen=True, forbid_unknown_fields=True):
    key: str


class DiffOf(Struct, frozen=True, forbid_unknown_fields=True):
    """`of` is the key of an item, or the id of a request to push or merge."""

    handle: str
    of: str
    binary: bool = False


@VERBS.add(
    "workspace.branches",
    OfItem,
    people_only=True,
    route="GET /work/{key}/branches",
    about="An item's branches, with their commits, files and checks",
    row=Work,
)
async def branches(host: Host, args: OfItem, caller: Caller) -> Rows:
    for work in await _work_on(host, args.key):
        spec = host.company().workspaces.get(work.seat)
        merges = spec is not None and spec.merges
        approved = merges and work.verdict == "passed" and await _has_open_yes(host, work)
        yield structs.replace(work, merges=merges, approved=approved)


async def _has_open_yes(host: Host, work: Work) -> bool:
    for run in reversed(await host.runs.all(work.seat)):
        request = run.request
        if request and request.tool == MERGE and work.head in request.arguments:
            if run.end is None or not request.is_approved_merge:
                return False
            return not await host.ledger.worked(work.seat, [ended(run, run.end).id])
    return False


@VERBS.add(
    "workspace.diff",
    DiffOf,
    people_only=True,
    where="owner",
    or_here=True,
    route="GET /seats/{handle}/diffs/{of}",
    about="The diff of a seat's work on an item, or of its request to push or merge",
    row=Diff,
)
async def diff(host: Host, args: DiffOf, caller: Caller) -> Rows:
    agent_of(host.company(), args.handle)
    start, end, unpushed_on = await _span(host, args)
    spec = host.company().workspaces.get(args.handle)
    if spec is None or not spec.repo or (workspaces := host.workspaces()) is None:
        raise Refused("not_so", f"{args.handle} has no workspace now; run `git diff {start} {end}`")
    try:
        repository = await workspaces.repository(spec)
        if unpushed_on:
            checkout = workspaces.path_of(args.handle, unpushed_on, repository.url)
            repository = repository.with_objects_of(checkout)
        elif not await repository.has(end):  # another node did the work, or the clone has expired
            await repository.fetch()
        yield await diff_of(repository, start, end, binary=args.binary)
    except (GitFailed, SeatBlocked, OSError) as error:
        raise Refused("not_so", f"the diff of {end[:7]} cannot be read ({error})") from None


async def _span(host: Host, args: DiffOf) -> tuple[str, str, str]:
    """Both ends of the diff, and the branch if only its checkout has the end."""
    run = await host.runs.find(args.handle, args.of)
    if run and run.request and (asked := publication_of(run.request.tool, run.request.arguments)):
        return asked.start, asked.tree or asked.commit, asked.branch if asked.tree else ""
    for work in await _work_on(host, args.of):
        if work.seat == args.handle and work.files:
            return work.start, work.head, ""
    raise Refused("not_found", f"{args.handle} has pushed no change for {args.of[:SHOWN]!r}")


async def _work_on(host: Host, key: str) -> list[Work]:
    """A purged item shows nothing. One that has moved shows the work under its earlier keys."""
    try:
        item = await read_item(host.state_logs, key, stale=True)
    except LogRefusal as error:
        raise refused(error) from None
    if item is None:
        raise Refused("not_found", f"there is no item {key[:SHOWN]!r}")
    earlier = (one.old for one in reversed(item.history) if one.field == "key" and one.old)
    for name in (item.key, *earlier):
        if found := await read_work(host.store, name):
            return found
    return []
