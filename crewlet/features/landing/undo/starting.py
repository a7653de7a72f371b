"""Begins an undo: pushes the revert, stores its landing, and files the item that it lands under.

Functions raise Refused, and the errors of `LandingController`, `Repository` and the tracker.
"""

from itertools import count

from actors.admin import Refused
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.service import origin_of
from crewlet.common.wording import argument
from crewlet.features.landing.checks.background.lander import job_for
from crewlet.features.landing.checks.git.reverting import commit_as
from crewlet.features.landing.checks.git.work import work_on
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.landing import Item, Landing, new_landing
from crewlet.features.landing.checks.machine.undo import Undo
from crewlet.features.landing.checks.machine.undo_rules import may_start_again
from crewlet.features.landing.checks.merging.controller import LandingController, is_in_turn
from crewlet.features.landing.checks.people.undone import record_undo_request, record_undone
from crewlet.features.landing.checks.recording.messages import person_named
from crewlet.features.landing.forge.markup import closing_nothing
from crewlet.features.landing.forge.tracker import ForgeTracker
from crewlet.features.landing.undo.preview import MAX_LISTED
from crewlet.features.landing.undo.results import UndoBegun
from crewlet.features.landing.undo.revert import Revert, UndoRequest, revert_of
from crewlet.features.work.tracker.writes.commands import CreateItem
from crewlet.sources.native import NODE
from crewlet.storage.statelog.envelope import SYSTEM, Author
from crewlet.turns.contract.branch import Branch, listed, shown


async def begin(
    controller: LandingController, wanted: UndoRequest, by: str, reason: str
) -> UndoBegun:
    """Begin the undo in the name of the approver `by`. A repeat begins no second one.

    A revert that has stopped is made again on the current base, unless others have worked on it.
    """
    host, key = controller.host, wanted.key

    def answer(note: str, *, changed: bool, item: str = "") -> UndoBegun:
        return UndoBegun(target=key, node=host.node_id, changed=changed, note=note, item=item)

    if not wanted.merges:
        return answer(f"{key} is undone already", changed=False)
    initial = wanted.under_way or await _new_landing(controller, wanted)
    async with controller.locked(initial) as apply:
        landing = before = await apply(None)
        if not landing.head or (may_start_again(landing) and not is_in_turn(controller, landing)):
            revert = await revert_of(host, wanted)
            reason = reason or (landing.undo.reason if landing.undo else "")
            name = person_named(host.company(), by)
            if revert.is_empty and not landing.head:
                await record_undo_request(host, revert.targets, name, reason, revert.base)
                await record_undone(host, landing.repo, revert.targets, revert.base)
                return answer(f"{revert.base_name} no longer had this work", changed=True)
            undo = Undo(
                key=key,
                by=by,
                at=host.clock.now(),
                reason=reason,
                targets=revert.targets,
                conflicts=tuple(map(shown, revert.result.conflicts[:MAX_LISTED])),
            )
            if pushed := await _push_revert(controller, landing, revert, undo, wanted):
                landing = await apply(pushed)
    changed = landing != before
    item = (await ensure_item(controller, landing)).keys[0]
    note = f"{item} has the revert" if changed else f"{item} is undoing it already"
    return answer(note, changed=changed, item=item)


async def _new_landing(controller: LandingController, wanted: UndoRequest) -> Landing:
    """Return the landing for the revert. A repeated command gets the same branch."""
    repo = controller.host.company().workspaces[controller.seat].repo
    stem = f"crewlet/{controller.seat}/undo-{wanted.key.lower()}-{wanted.listing[:7]}"
    for number in count(1):
        candidate = new_landing(repo, controller.seat, stem if number == 1 else f"{stem}-{number}")
        landing = await controller.store.get(candidate.id)
        # Take a name that is free. Also take one whose landing has opened since `wanted` was read:
        # a concurrent command has stored that landing for this same undo.
        if landing is None or (
            landing.is_open and landing not in wanted.open_landings and landing.state != "withdrawn"
        ):
            return candidate
    raise AssertionError


async def _push_revert(
    controller: LandingController, landing: Landing, revert: Revert, undo: Undo, wanted: UndoRequest
) -> inputs.Reverted | None:
    """Push the revert to the landing's branch. Return None if a person has pushed there since."""
    repository = revert.repository
    # The branch may exist while the landing has no head: an earlier try crashed after its push.
    tip = (await repository.fetch(landing.branch)).get(HEADS + landing.branch, "")
    if landing.head and tip not in ("", landing.head):
        return None
    author = origin_of(job_for(controller, landing).seat, repository.url, landing.branch)
    message = _message(undo, wanted.work.items[0].title, revert)
    head = await commit_as(repository, author, revert.result.tree, [revert.base], message)
    await controller.check_fence()
    await repository.push(landing.branch, tip, head)
    files = await repository.clone.changes(revert.base, head)
    branch = Branch(name=landing.branch, head=head, base=revert.base, files=files)
    work = await work_on(branch, controller.seat, repository)
    return inputs.Reverted(undo, work, revert.base_name, revert.base)


def _message(undo: Undo, title: str, revert: Revert) -> str:
    """Return the commit's message. A title or a reason must not close an issue on a forge."""
    lines = "\n".join(f"This reverts commit {one.commit}." for one in revert.merges)
    parts = (f'Revert "{undo.key}: {title}"', undo.reason, lines, f"Undone-by: {undo.by}")
    return closing_nothing("\n\n".join(filter(None, parts)))


async def ensure_item(controller: LandingController, landing: Landing) -> Landing:
    """File the revert's item, unless it has one, and return the landing with it.

    The item's author is the node in the seat's name, so that it wakes no agent.
    """
    if landing.undo is None or landing.items:
        return landing
    undo, tracker = landing.undo, ForgeTracker(controller.host)
    new = CreateItem(
        title=f"Undo {undo.key}",
        body=_body(undo, landing),
        project=controller.host.company().project_of(landing.seat) or undo.key.rpartition("-")[0],
        assignee=landing.seat,
        state="doing",
        references=(landing.branch,),
    )
    by = Author(name=NODE, role=SYSTEM, seat=landing.seat)
    item = await tracker.with_reference(landing.branch) or await tracker.file(
        new, by, tracker.op_id(undo.at, landing.id)
    )
    if item is None:
        again = f"`crewlet undo {argument(undo.key)}`"
        await controller.apply(landing, inputs.Withdrawn())
        raise Refused("not_so", f"the item of this undo was purged; run {again} again")
    return await controller.apply(landing, inputs.UndoFiled(Item(item.key, item.id)))


def _body(undo: Undo, landing: Landing) -> str:
    """Return the item's description. It is also the task of an agent that takes the revert over."""
    merges = listed(sorted(commit[:12] for commit in undo.merges), MAX_LISTED)
    parts = (
        f"{undo.by} wants the work of {undo.key} taken out of {landing.base} again: {merges}.",
        undo.reason and f"> {undo.reason}",
        f"The branch {landing.branch} has the revert, and the node lands it by itself. If it has a "
        "conflict or fails its check, resolve that there, and remove the markers of each conflict. "
        "Keep that work out, and keep all that was merged later.",
    )
    return "\n\n".join(filter(None, parts))
