"""The operations with which a person sees an item's branches and diffs, and decides on a merge.

When the node asks a person to approve a merge, it stores the request as a run that waits, with the
id `approval-...`. The person answers that through the operations on runs. `decide` lets a person
decide without being asked, as after a request has expired. It does not check for an open request.
"""

from typing import TYPE_CHECKING, Final

from msgspec import Struct
from msgspec.structs import replace

from actors.admin import Caller, Refused
from crewlet.agents.workspaces.git import GitFailed
from crewlet.errors import SeatBlocked
from crewlet.features.approvals.feature import verdict_of_approver
from crewlet.features.approvals.wording import effect
from crewlet.features.landing.checks.consent.service import ConsentService, conversations_of
from crewlet.features.landing.checks.git.diff import Diff, PartsDiff, diff_of
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.evidence import Review, Work
from crewlet.features.landing.checks.machine.inputs import Decided, Stale
from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.checks.people.views import (
    as_reported,
    delegated_work_on,
    view_of,
    work_of,
)
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.lookup import read_item
from crewlet.framework.domains.verbs import refused
from crewlet.framework.feature import Host
from crewlet.framework.operation import ACT, MAX_QUOTED_CHARS, SEAT_ACT, Done, Rows, Verbs, agent_of
from crewlet.storage.statelog.refusals import LogRefusal
from crewlet.turns.runs.publication import MERGE, publication_of
from crewlet.turns.runs.request import Request

if TYPE_CHECKING:
    from crewlet.features.work.tracker.results import Detail

VERBS: Final = Verbs[Host]()


class OfItem(Struct, frozen=True, forbid_unknown_fields=True):
    """With `asked`, the branches are those that colleagues were asked for on the item."""

    key: str
    asked: bool = False  # list the work that was delegated from the item, instead of its own


class ReviewsOf(Struct, frozen=True, forbid_unknown_fields=True):
    """`of` is the key of an item, or the id of a request to merge. By default, all requests."""

    of: str = ""


class PartsOf(Struct, frozen=True, forbid_unknown_fields=True):
    """Without `files`, the answer has all but the diff itself, and takes no call of git."""

    key: str
    binary: bool = False
    files: bool = True


class DiffOf(Struct, frozen=True, forbid_unknown_fields=True):
    """`of` is the key of an item, or the id of a request to push or merge."""

    handle: str
    of: str
    binary: bool = False


class Decision(Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """`of` is the key of an item, or the id of an earlier request to merge `commit`.

    `text` is `yes`, `no`, or what must change. With `automerge`, later work merges by itself.
    `shown` is the `listing` of the review that the caller has read."""

    handle: str
    of: str
    commit: str
    text: str
    automerge: bool = False
    shown: str = ""  # a digest of the objections that the caller has read, from `crewlet review`


@VERBS.add(
    "workspace.branches",
    OfItem,
    people_only=True,
    route="GET /work/{key}/branches",
    about="An item's branches, with their commits, files and checks",
    row=Work,
)
async def branches(host: Host, args: OfItem, caller: Caller) -> Rows:
    for work in await _work_on(host, args.key, delegated=args.asked):
        yield as_reported(work)


@VERBS.add(
    "workspace.review",
    ReviewsOf,
    people_only=True,
    route="GET /reviews",
    about="What a person needs to decide on each merge that waits",
    row=Review,
    # `reviews` needs to know which person calls. For an operation that only reads, the node maps a
    # local caller's user name to a person only if the operation has a `title`.
    title=lambda args: "review",
)
async def review(host: Host, args: ReviewsOf, caller: Caller) -> Rows:
    from crewlet.features.landing.checks.consent.reviews import reviews  # it imports the tracker

    await _prepare_landings(host)
    try:
        for one in await reviews(host, args.of, caller):
            yield one
    except LogRefusal as error:
        raise refused(error) from None


@VERBS.add(
    "workspace.decide",
    Decision,
    people_only=True,
    route=ACT,
    about="Merge passed work for which no request waits, or send it back",
    counts_as="recorded",
    **SEAT_ACT,
)
async def decide(host: Host, args: Decision, caller: Caller) -> Rows:
    # Imported here, so that loading this module does not load the tracker.
    from crewlet.features.landing.checks.consent.outdated import show_objections_or_refuse
    from crewlet.features.landing.checks.consent.set_aside import restore

    agent_of(host.company(), args.handle)
    verdict = verdict_of_approver(host, args.handle, args.text, caller)
    consents = host.find(ConsentService)
    assert consents is not None
    # With `automerge`, the caller also consents to later work in the branch's conversations.
    automerge_by = await consents.giver(caller, handle=args.handle) if args.automerge else None
    found = await _work_on(host, args.of)
    work = next((one for one in found if (one.seat, one.head) == (args.handle, args.commit)), None)
    if work is None or not _can_be_decided(work, is_yes=verdict.answer == "yes"):
        what = f"{args.commit[:7]!r} of {args.of[:MAX_QUOTED_CHARS]!r}"
        raise Refused("not_so", f"{what} is not ready to be merged; see `crewlet work show`")
    controllers = host.find(LandingControllers)
    if controllers is None or (controller := controllers.latest(args.handle)) is None:
        raise Refused("not_so", f"{args.handle} is just starting; try again")
    repo = host.company().workspaces[args.handle].repo
    try:
        landing = await controller.of_branch(repo, work.branch, args.of.upper())
        if verdict.answer == "yes":
            run_id = args.of if args.of.startswith("approval-") else ""
            landing = await show_objections_or_refuse(
                controller, landing, run_id=run_id, by=verdict.by, shown=args.shown
            )
            verdict = replace(verdict, at=host.clock.now())
        else:
            own = conversations_of(landing)
            # A reason such as "wrong, and stop ENG-4" also holds the items that it names.
            await consents.touch_named(args.text, caller.user, "", own[0], automerge=args.automerge)
            await consents.refuse(landing.seat, own, verdict.by, verdict.at)
        # A yes also brings back work that had passed its check, but was withdrawn or sent back.
        if verdict.answer == "yes" and landing.is_restorable:
            landing = await restore(controller, landing, args.of.upper(), args.commit)
        await controller.apply(landing, Decided(args.commit, landing.base, verdict))
        for conversation in conversations_of(landing) if automerge_by else ():
            assert automerge_by is not None
            await consents.automerge_in(landing.seat, conversation, automerge_by)
    except LogRefusal as error:
        raise refused(error) from None
    except Stale as error:
        raise Refused("not_so", str(error)) from None
    note = effect(Request(kind="approval", tool=MERGE), verdict)
    if verdict.answer != "yes" and (warning := sentences.still_queued(landing)):
        note = f"refused. {warning}"
    note += "; automerge is set" if automerge_by else ""
    yield Done(target=args.handle, node=host.node_id, changed=True, note=note)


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
    start, end, unpushed_branch = await _diff_range(host, args)
    spec = host.company().workspaces.get(args.handle)
    if spec is None or not spec.repo or (workspaces := host.workspaces()) is None:
        raise Refused("not_so", f"{args.handle} has no workspace now; run `git diff {start} {end}`")
    try:
        repository = await workspaces.repository(spec)
        if unpushed_branch:
            checkout = workspaces.path_of(args.handle, unpushed_branch, repository.url)
            repository = repository.with_objects_of(checkout)
        elif not await repository.has(end):  # another node did the work, or the clone has expired
            await repository.fetch()
        yield await diff_of(repository, start, end, binary=args.binary)
    except (GitFailed, SeatBlocked, OSError) as error:
        raise Refused("not_so", f"the diff of {end[:7]} cannot be read ({error})") from None


@VERBS.add(
    "workspace.parts_diff",
    PartsOf,
    people_only=True,
    route="GET /work/{key}/diff",
    about="The combined diff of a goal and its parts",
    row=PartsDiff,
)
async def parts_diff(host: Host, args: PartsOf, caller: Caller) -> Rows:
    from crewlet.features.landing.checks.people.parts import diff_of_parts  # as in `review`

    await _prepare_landings(host)
    try:
        yield await diff_of_parts(host, args.key, binary=args.binary, has_files=args.files)
    except LogRefusal as error:
        raise refused(error) from None
    except (GitFailed, SeatBlocked, OSError) as error:
        why = f"the diff of {args.key[:MAX_QUOTED_CHARS]!r} cannot be read ({error})"
        raise Refused("not_so", why) from None


def _can_be_decided(work: Work, *, is_yes: bool) -> bool:
    """Whether a person's yes, or else their refusal, can apply to the work in its present state."""
    is_ready_for_approval = work.mergeable
    is_already_approved = work.approved
    if is_ready_for_approval or is_already_approved:
        return True
    if not work.merges:  # the seat's workspace is set to merge no work at all
        return False
    is_on_forge = work.state == "submitted"
    # A person may stop any work that is not merged yet, even before it has passed its check.
    return is_on_forge or (not is_yes and work.is_unmerged)


async def _diff_range(host: Host, args: DiffOf) -> tuple[str, str, str]:
    """Return the two ends of the diff, and the name of a branch or ''.

    The name is given if the end is not pushed yet, so that only that branch's checkout has it.
    """
    # `args.of` is the id of a request, which names its change, or else the key of an item.
    run = await host.runs.find(args.handle, args.of)
    if run and run.request and (change := publication_of(run.request.tool, run.request.arguments)):
        return change.start, change.tree or change.commit, change.branch if change.tree else ""
    for delegated in (False, True):
        for work in await _work_on(host, args.of, delegated=delegated):
            if work.seat == args.handle and work.files:
                return work.start, work.head, ""
    raise Refused(
        "not_found", f"{args.handle} has pushed no change for {args.of[:MAX_QUOTED_CHARS]!r}"
    )


async def _prepare_landings(host: Host) -> None:
    """Right after an upgrade, some branches have no landing yet. Raises Refused."""
    if controllers := host.find(LandingControllers):
        try:
            await controllers.before_use()
        except LogRefusal as error:
            raise refused(error) from None


async def _work_on(host: Host, key: str, *, delegated: bool = False) -> list[Work]:
    """Return the branches of the item `key`, or the branch of the request with that id.

    With `delegated`, return those on which colleagues have helped. Raises Refused for an unknown or
    purged item.
    """
    await _prepare_landings(host)
    if key.startswith("approval-"):
        landings = await LandingStore(host.store).open()
        return [
            view_of(host, landing)
            for landing in landings
            if key in (landing.request, *landing.outdated_requests)
        ]
    try:
        item = await read_item(host.state_logs, key, stale=True)
    except LogRefusal as error:
        raise refused(error) from None
    if item is None:
        raise Refused("not_found", f"there is no item {key[:MAX_QUOTED_CHARS]!r}")
    return [
        _with_undo(work, item)
        for work in await (delegated_work_on if delegated else work_of)(host, item)
    ]


def _with_undo(work: Work, item: Detail) -> Work:
    """Say of merged work that it was undone, which only its item records."""
    check, undone = work.check, item.undone
    if work.state != "merged" or not (check and undone):
        return work
    if (check.merge or check.base) not in undone.merges:
        return work
    return replace(work, state="undone", check=check.with_obstacle(f"It was {undone.text}"))
