"""Adds to an agent's answer the node's own line about what was committed and pushed.

If the turn has left work unpushed, its answer first goes back to the agent, once.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

import msgspec
from msgspec import Struct, structs

from crewlet.agents.calls.session import agent_session
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.memory.log_state import LogState, calls_of
from crewlet.agents.conversation.rows import Note
from crewlet.agents.turn_workspace import spec_of
from crewlet.agents.workspaces.branches.push_rule import allows_push
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.service import Workspaces
from crewlet.agents.workspaces.tree import Damaged
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import SeatBlocked, TurnStopped
from crewlet.features.coding.tools import offer
from crewlet.turns.context import adopted_by, runs_model
from crewlet.turns.contract.branch import Branch, shown
from crewlet.turns.contract.turn import Turn, state_of
from crewlet.turns.contract.workspace import Workspace

NOTE: Final = "branch"
"""The key of the conversation log's note that stores `PushState`."""

NOT_PUSHED: Final = (
    "Your answer was not sent yet, because the checkout has work that is not pushed: {unpushed}. "
    "{how} If it should stay unpushed, say why. Then give your whole answer again."
)

_UNREADABLE: Final = (GitFailed, Damaged, SeatBlocked, OSError)


class PushState(Struct, kw_only=True, omit_defaults=True):
    """What is known of a turn's pushes. It is kept in the conversation log, so a rerun has it.

    - `start`: the row of the log at which the turn began.
    - `before`: the branch's head at that time.
    - `left`: the work that was already unpushed at that time.
    - `others`: the other branches that the turn has pushed.
    - `sent_back`: whether its answer has gone back to the agent.
    - `refused`: whether a person has not approved a push. It stays set until nothing is unpushed.
    """

    start: int = 0
    before: str = ""
    others: tuple[str, ...] = ()
    sent_back: bool = False
    left: str = ""
    refused: bool = False


@asynccontextmanager
async def reporting(
    turn: Turn, workspaces: Workspaces, workspace: Workspace, spec: WorkspaceSpec
) -> AsyncIterator[None]:
    """Read the branch after the handler, while the checkout is still open."""
    state = state_of(turn)
    state.work = ""
    state.branch = None
    state.has_pushed = False
    log = (await agent_session(turn, flush=False)).log
    pushes = _load_push_state(log)
    if pushes.start != log.start:
        checkout = workspaces.checkout_of(workspace)
        pushes = PushState(start=log.start, before=checkout.fetched_head, refused=pushes.refused)
        if adopted_by(turn) is None and not checkout.is_new:
            with suppress(*_UNREADABLE):
                pushes.left = await checkout.unpushed()
        await _save_push_state(log, pushes)
    try:
        yield
    # A stopped turn must still report on its item what it has left.
    except TurnStopped:
        # In an adopted turn the agent program may still be running.
        if adopted_by(turn) is None:
            await _read_branch(turn, workspaces, workspace, spec, pushes)
        raise
    await _read_branch(turn, workspaces, workspace, spec, pushes)


async def _read_branch(
    turn: Turn, workspaces: Workspaces, workspace: Workspace, spec: WorkspaceSpec, pushes: PushState
) -> None:
    """Read the state of the branch into the turn's state, with the line that reports it."""
    state = state_of(turn)
    # A program that still runs could change the checkout so that the node's git runs its code.
    if state.left_program:
        return
    try:
        branch = await workspaces.branch(workspace, spec)
    except _UNREADABLE as error:
        state.work = f"unknown whether anything was pushed: {shown(str(error))}"
        return
    branch = structs.replace(branch, others=tuple(sorted({*pushes.others, *branch.others})))
    state.branch = branch
    state.work = branch.line(pushes.before)
    state.has_pushed = branch.was_pushed_since(pushes.before)


async def review_unpushed(turn: Turn, log: ConversationLog) -> str:
    """Return the text that sends an answer back because work is unpushed, or '' to accept it.

    This is a `crewlet.agents.review.Review`.
    """
    branch = state_of(turn).branch
    if branch is None or (spec := spec_of(turn)) is None:
        return ""
    pushes = _load_push_state(log)
    may_ask = "push" in spec.approve or bool(spec.forge)
    is_refused = may_ask and _has_unmade_push(log.state)
    pushes.refused = bool(branch.unpushed) and (pushes.refused or is_refused)
    pushes.others = branch.others
    asks_to_push = _should_ask_to_push(branch, pushes, log.state)
    asks_to_push = asks_to_push and await allows_push(turn, spec, HEADS + branch.name)
    pushes.sent_back = pushes.sent_back or asks_to_push
    await _save_push_state(log, pushes)
    if not asks_to_push:
        return ""
    how = f"Call {offer.PUSH.name}." if runs_model(turn) else "Commit it and run `git push`."
    if spec.check:
        how += " If you have marked the work as finished and it still is, mark it again."
    return NOT_PUSHED.format(unpushed=branch.unpushed, how=how)


def was_sent_back(log: ConversationLog) -> bool:
    """Whether an answer of this turn has gone back because of unpushed work."""
    pushes = _load_push_state(log)
    return pushes.start == log.start and pushes.sent_back


def _should_ask_to_push(branch: Branch, pushes: PushState, logged: LogState) -> bool:
    """Whether the agent should be asked to push.

    It is not asked if the unpushed work was there before and this turn has edited nothing. A turn
    that only answers a question must not push what a stopped turn has left.
    """
    if not branch.unpushed or pushes.sent_back or pushes.refused:
        return False
    made = (write.tool for write in logged.writes.values() if write.status != "failed")
    return branch.unpushed != pushes.left or "edit" in map(offer.RULES.get, made)


def _load_push_state(log: ConversationLog) -> PushState:
    return msgspec.json.decode(log.note(NOTE) or "{}", type=PushState)


async def _save_push_state(log: ConversationLog, pushes: PushState) -> None:
    if pushes != _load_push_state(log):
        await log.stage(Note(key=NOTE, text=msgspec.json.encode(pushes).decode()))


def _has_unmade_push(logged: LogState) -> bool:
    """Whether the model has called for more pushes in this turn than were begun.

    That shows that one was not approved, because such a call is never begun.
    """
    messages = logged.messages[logged.turn_index :]
    asked = sum(call.name == offer.PUSH.name for one in messages for call in calls_of(one))
    return asked > sum(write.tool == offer.PUSH.name for write in logged.writes.values())
