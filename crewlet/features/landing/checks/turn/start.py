"""Finds the git branches that a turn's checkout starts from, and records that start.

They are the branch of its item and those of the item's blockers. The record goes into the branch's
stored state, its `Landing`. It is written before the turn can push, so that a crash cannot lose it.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial

from msgspec.structs import replace

from crewlet.agents.trust.insiders import from_insiders
from crewlet.agents.turn_workspace import workspace_for
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.service import conversation_of
from crewlet.company import Company
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.git.runner import workspaces_of
from crewlet.features.landing.checks.judging.undoing import undone_by
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine import inputs, sentences
from crewlet.features.landing.checks.machine.landing import Item, Landing
from crewlet.features.landing.checks.merging.by_hand import squashed
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.landing.checks.people.views import work_of
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.features.landing.checks.turn.ownership import BranchChooser
from crewlet.features.landing.checks.turn.reapply import reapply
from crewlet.features.work.tracker.lookup import item_of, read_item
from crewlet.features.work.tracker.results import Detail
from crewlet.turns.context import conversation_in, runs_model
from crewlet.turns.contract.branch import MergeRecord, listed, shown
from crewlet.turns.contract.turn import Turn, state_of
from crewlet.turns.contract.workspace import Blocker, Workspace


async def choose_branches(controller: LandingController, turn: Turn, spec: WorkspaceSpec) -> None:
    """Give the turn the branch of its item, and those of that item's blockers."""
    state = state_of(turn)
    state.merge_of = partial(_merge_of, controller, turn, spec)
    if (item := await _item(controller, turn, spec)) is None:
        return
    state.item_branch = await BranchChooser(controller, turn, spec, item).branch()
    await reapply(controller, turn, spec, item)
    for other in item.blocked_by:
        if blocker := await read_item(controller.host.state_logs, other.key, stale=True):
            state.blockers.append(await _blocker(controller, blocker))
            state.blockers += await _delegated_branches(controller, blocker)


async def _merge_of(
    controller: LandingController, turn: Turn, spec: WorkspaceSpec, branch: str, base: str
) -> MergeRecord | None:
    """Return the record of the branch's merge, or None if it is not merged.

    It first looks for a squash by hand. A person may squash the work and comment on it, so that
    this turn begins before the node has noticed the squash.
    """
    with suppress(inputs.Stale):  # another seat has the branch
        landing = await controller.of_branch(spec.repo, branch, item_of(turn))
        if spec.merges and landing.work.verdict == "passed" and not landing.has_pull:
            repository = await workspaces_of(turn).repository(spec)
            if found := await squashed(repository, landing, base):
                landing = await controller.apply(
                    landing, inputs.Merged(found, in_turn=False, has_unread_updates=True)
                )
        return landing.merge
    return None


async def _blocker(controller: LandingController, item: Detail) -> Blocker:
    """Describe a blocking item, with the unmerged branches that a checkout may build on.

    Merged work needs no branch, because it comes with the base. The branch of a pull request is
    left out too: the forge may squash it, and it would then be no ancestor of the base.
    """
    landings = await controller.store.of_item(item.id)
    work = await work_of(controller.host, item)
    unmerged = (one for one in work if one.files and one.verdict != "merged")
    names = [one.branch for one in unmerged if not one.pull_request]
    # A branch without a recorded head counts too: the turn that works on it may not have ended.
    names += (landing.branch for landing in landings if not landing.head)
    starts = (start for landing in landings if landing.branch in names for start in landing.starts)
    return Blocker(item.key, item.state, tuple(names), tuple(starts))


async def _delegated_branches(controller: LandingController, item: Detail) -> list[Blocker]:
    """Return the unmerged branches that colleagues have made for the blocking item.

    A branch that is no longer open counts as dropped. No new checkout starts from it, and work that
    already contains it is not merged by itself.
    """
    landings = await controller.store.delegated_from(item.key)
    return [
        Blocker(
            item.key,
            item.state if landing.is_open else "dropped",
            (landing.branch,),
            landing.starts,
        )
        for landing in landings
        if landing.work.is_unmerged
    ]


@asynccontextmanager
async def starting(
    controller: LandingController, turn: Turn, spec: WorkspaceSpec
) -> AsyncIterator[None]:
    """Open the checkout for the block, and record in the branch's landing how the turn starts.

    The landing is written before the turn can push, so that a crash cannot lose these facts.
    """
    item = await _item(controller, turn, spec)
    async with workspace_for(turn) as workspace:
        assert workspace is not None
        if item is not None or spec.merges:
            with suppress(inputs.Stale):  # another seat has the branch, so this one cannot push it
                key = item_of(turn)
                landing = await controller.of_branch(spec.repo, workspace.branch, key)
                started = _started(turn, workspace, item)
                if item is None:
                    started = await _with_chat(controller, turn, landing, started)
                has_outsider = lets_outsider_write(controller.host.company(), turn, spec)
                started = replace(
                    started, has_outsider=has_outsider, conversation=conversation_of(turn)
                )
                await _read_and_apply_consent(
                    controller, turn, await controller.apply(landing, started)
                )
                if landing.state == "merged" and started.tip and not (item and item.undone):
                    await _tell_if_taken_out(turn, spec, landing, started.tip)
        yield
        if state_of(turn).safety_stop and spec.merges:
            with suppress(inputs.Stale):
                branch = workspace.branch
                landing = await controller.of_branch(spec.repo, branch, item_of(turn))
                await controller.apply(landing, inputs.SafetyStopped())


async def _read_and_apply_consent(
    controller: LandingController, turn: Turn, landing: Landing
) -> None:
    """Read people's acts on the work, such as comments and reviews, for the turn's briefing.

    If one of them objects to the work, the landing's approval is voided.
    """
    recorder = controller.host.find(Recorder)
    if recorder is None or (running := recorder.running.get(turn.turn_id)) is None:
        return
    running.landing = landing
    is_first_message = len(turn.events) == 1 and not recorder.has_act_log(
        landing.seat, landing.chat
    )
    if conversation_in(turn):
        await recorder.before_checkout(landing.seat, conversation_in(turn))
    # Work without an item that begins with its only chat's first message has no earlier acts.
    is_new_work = is_first_message and landing.worked_in == (landing.chat,) and not landing.items
    if not is_new_work:
        running.consent = await read_consent(controller.host, landing, exact=False)
        if running.consent.acts:
            await controller.apply(landing, inputs.ActsRead(running.consent))


async def _with_chat(
    controller: LandingController, turn: Turn, landing: Landing, started: inputs.Started
) -> inputs.Started:
    """Add the turn's chat, and when the work was ordered there."""
    if not (chat := conversation_in(turn)):
        return started
    recorder = controller.host.find(Recorder)
    ordered_at = await recorder.task_time(turn) if recorder and not landing.has_edits else None
    return replace(started, chat=chat, ordered_at=ordered_at)


def lets_outsider_write(company: Company, turn: Turn, spec: WorkspaceSpec) -> bool:
    """Whether an outsider's message woke the turn, and the turn can write to the checkout.

    Only the node's own model loop is relied on to withhold tools, so a program that was kept out
    of its checkout counts too. A follow-up, such as a colleague's reply, does not count, because
    the turn that it continues was already judged.
    """
    has_tools = spec.tools == "all" or not runs_model(turn)
    return has_tools and not from_insiders(turn.events, company, origin_was=True)


async def _tell_if_taken_out(turn: Turn, spec: WorkspaceSpec, landing: Landing, base: str) -> None:
    """Tell the agent if the base has undone its merged work since, as with `git revert`."""
    repository = await workspaces_of(turn).repository(spec)
    with suppress(GitFailed):  # a new clone lacks a branch that was squashed and deleted
        undone = await undone_by(repository, landing.work.start, landing.head, base)
        if paths := sorted(shown(path) for one in undone for path in one.paths):
            state_of(turn).taken_out = sentences.work_taken_out(landing, listed(paths))


def _started(turn: Turn, workspace: Workspace, item: Detail | None) -> inputs.Started:
    """Return the input that tells the landing how the turn starts, and on which item.

    `starts` are the commits of the base branch that this checkout or a blocker's branch was given.
    """
    inherited = (start for one in state_of(turn).blockers for start in one.starts)
    checkout = workspaces_of(turn).checkout_of(workspace)
    own = checkout.starts
    starts = (*inherited, *own)
    tip = own[-1] if own else ""
    started = inputs.Started(
        workspace.base, starts, tip=tip, has_tip=checkout.has_base, tasks=turn.task_ids
    )
    if item is None:
        return started
    is_by_non_assignee = item.assignee not in (turn.seat.handle, None)
    return replace(
        started, items=(Item(item_of(turn), item.id),), is_by_non_assignee=is_by_non_assignee
    )


async def _item(controller: LandingController, turn: Turn, spec: WorkspaceSpec) -> Detail | None:
    """Return the turn's item.

    None without one, or if the seat has one checkout for all its work.
    """
    key = "" if spec.per == "seat" else item_of(turn)
    return await read_item(controller.host.state_logs, key, stale=True) if key else None
