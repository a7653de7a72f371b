"""Adds `crewlet undo` to a node, with which a person reverts the merged work of a tracker item.

One operation previews the undo, and one begins it. For each seat that merges, a background task
also searches the base branch for commits that revert merged work.

The modules that do the work load the tracker, so they are imported on first use.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Annotated, Final

from msgspec import Meta, Struct

from actors.admin import Caller, Refused
from actors.fleet.lease import Fenced, SeatLease
from crewlet.agents.workspaces.git import GitFailed
from crewlet.common.chores import Chore
from crewlet.errors import SeatBlocked, StoreUnavailable
from crewlet.features.approvals.feature import verdict_of_approver
from crewlet.features.landing.checks.machine.inputs import Stale
from crewlet.features.landing.checks.machine.verdict import one_line
from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.undo.results import UndoBegun, UndoPreview
from crewlet.features.work.tracker.fields import MAX_REASON
from crewlet.framework.domains.verbs import refused
from crewlet.framework.feature import Companion, Host, Parts
from crewlet.framework.operation import ACT, Rows, Verbs, agent_of
from crewlet.storage.statelog.refusals import LogRefusal

if TYPE_CHECKING:
    from crewlet.features.landing.checks.merging.controller import LandingController
    from crewlet.features.landing.undo.watch import RevertWatch

SEARCH_EVERY_S: Final = 30.0
"""How often a base branch is searched for reverts."""

FIRST_SEARCH_S: Final = 3.0
"""The wait before the first search, in which the seat's LandingController loads its landings."""

VERBS: Final = Verbs[Host]()


class UndoOf(Struct, frozen=True, forbid_unknown_fields=True):
    key: str


class UndoCommand(Struct, frozen=True, forbid_unknown_fields=True):
    """`handle` and `shown` are the `handle` and the `listing` of the preview.

    With `shown`, the act is refused if other work has merged for the item since."""

    handle: str
    key: str
    reason: Annotated[str, Meta(max_length=MAX_REASON)] = ""
    shown: str = ""


async def setup(host: Host) -> Parts:
    watch = Companion("reverts", partial(_watch, host), partial(_seat_merges, host))
    return Parts(verbs=VERBS.bound(host), companions=(watch,))


@VERBS.add(
    "workspace.undo_preview",
    UndoOf,
    people_only=True,
    route="GET /work/{key}/undo",
    about="What an undo of an item's merged work would take out, and what builds on that",
    row=UndoPreview,
)
async def preview(host: Host, args: UndoOf, caller: Caller) -> Rows:
    from crewlet.features.landing.undo.preview import preview_of
    from crewlet.features.landing.undo.revert import read_undo_request

    with _errors_as_refusals():
        found = await preview_of(host, await read_undo_request(host, args.key))
    yield found


@VERBS.add(
    "workspace.undo",
    UndoCommand,
    target=lambda args: args.key,
    where="owner",
    people_only=True,
    route=ACT,
    about="Revert an item's merged work, or that of all its parts, and land the revert",
    row=UndoBegun,
    counts_as="recorded",
)
async def undo(host: Host, args: UndoCommand, caller: Caller) -> Rows:
    from crewlet.features.landing.undo.revert import read_undo_request
    from crewlet.features.landing.undo.starting import begin

    agent_of(host.company(), args.handle)
    by = _require_approver(host, args.handle, caller)
    with _errors_as_refusals():
        wanted = await read_undo_request(host, args.key)
        # The caller must also be an approver of every other seat whose work is reverted.
        for seat in {one.landing.seat for one in wanted.merges} & host.company().workspaces.keys():
            _require_approver(host, seat, caller)
        if wanted.merges and (wanted.seat != args.handle or args.shown not in ("", wanted.listing)):
            raise Refused("not_so", f"this is not what the undo of {wanted.key} is now; look again")
        if (controller := _controllers(host).latest(args.handle)) is None:
            raise Refused("not_so", f"{args.handle} is just starting; try again")
        begun = await begin(controller, wanted, by, one_line(args.reason, MAX_REASON))
    yield begun


def _require_approver(host: Host, seat: str, caller: Caller) -> str:
    """Return the caller's name, if they may decide on the seat's work. Raises Refused."""
    try:
        return verdict_of_approver(host, seat, "yes", caller).by
    except Refused as error:
        who = " or ".join(host.company().approvers_of(seat)) or "an admin"
        raise Refused(
            error.failure.code, f"{caller.user} may not undo the work of {seat}; ask {who}"
        ) from None


@contextmanager
def _errors_as_refusals() -> Iterator[None]:
    try:
        yield
    except LogRefusal as error:
        raise refused(error) from None
    except (GitFailed, SeatBlocked, OSError, Stale) as error:
        raise Refused("not_so", f"the revert cannot be made: {error}") from None


def _controllers(host: Host) -> LandingControllers:
    controllers = host.find(LandingControllers)
    assert controllers is not None
    return controllers


def _seat_merges(host: Host, handle: str) -> bool:
    return (spec := host.company().workspaces.get(handle)) is not None and spec.merges


async def _watch(host: Host, handle: str, lease: SeatLease) -> None:
    from crewlet.features.landing.undo.watch import RevertWatch

    look = partial(
        _search_once, _controllers(host).of(handle, lease.fence), RevertWatch(host, handle)
    )
    await host.chores.run(Chore(f"reverts {handle}", look, SEARCH_EVERY_S, first_s=FIRST_SEARCH_S))


async def _search_once(controller: LandingController, watch: RevertWatch) -> None:
    """Create any tracker item that a revert lacks after a crash, and search the base branch."""
    from crewlet.features.landing.undo.starting import ensure_item

    with suppress(Fenced):  # another node owns the seat now, and this task is about to stop
        for landing in list(controller.landings.values()):
            await ensure_item(controller, landing)
    try:
        await watch.search()
    except GitFailed as error:
        raise StoreUnavailable(f"the base cannot be searched for reverts: {error}") from None
