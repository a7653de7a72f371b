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
"""The key of the conversation log's note that stores `Seen`."""

NOT_PUSHED: Final = (
    "Your answer was not sent yet, because the checkout has work that is not pushed: {unpushed}. "
    "{how} If it should stay unpushed, say why. Then give your whole answer again."
)

_UNREADABLE: Final = (GitFailed, Damaged, SeatBlocked, OSError)


class Seen(Struct, kw_only=True, omit_defaults=True):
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
    seen = _seen(log)
    if seen.start != log.start:
        checkout = workspaces.checkout_of(workspace)
        seen = Seen(start=log.start, before=checkout.fetched_head, refused=seen.refused)
        if adopted_by(turn) is None and not checkout.is_new:
            with suppress(*_UNREADABLE):
                seen.left = await checkout.unpushed()
        await _save(log, seen)
    try:
        yield
    # A stopped turn must still report on its item what it has left.
    except TurnStopped:
        # In an adopted turn the agent program may still be running.
        if adopted_by(turn) is None:
            await _read(turn, workspaces, workspace, spec, seen)
        raise
    await _read(turn, workspaces, workspace, spec, seen)


async def _read(
    turn: Turn, workspaces: Workspaces, workspace: Workspace, spec: WorkspaceSpec, seen: Seen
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
    branch = structs.replace(branch, others=tuple(sorted({*seen.others, *branch.others})))
    state.branch = branch
    state.work = branch.line(seen.before)
    state.has_pushed = branch.was_pushed_since(seen.before)


async def review_unpushed(turn: Turn, log: ConversationLog) -> str:
    """Return the text that sends an answer back because work is unpushed, or '' to accept it.

    This is a `crewlet.agents.review.Review`.
    """
    branch = state_of(turn).branch
    if branch is None or (spec := spec_of(turn)) is None:
        return ""
    seen = _seen(log)
    may_ask = "push" in spec.approve or bool(spec.forge)
    is_refused = may_ask and _has_unmade_push(log.state)
    seen.refused = bool(branch.unpushed) and (seen.refused or is_refused)
    seen.others = branch.others
    goes_back = _goes_back(branch, seen, log.state)
    goes_back = goes_back and await allows_push(turn, spec, HEADS + branch.name)
    seen.sent_back = seen.sent_back or goes_back
    await _save(log, seen)
    if not goes_back:
        return ""
    how = f"Call {offer.PUSH.name}." if runs_model(turn) else "Commit it and run `git push`."
    if spec.check:
        how += " If you have marked the work as finished and it still is, mark it again."
    return NOT_PUSHED.format(unpushed=branch.unpushed, how=how)


def was_sent_back(log: ConversationLog) -> bool:
    """Whether an answer of this turn has gone back because of unpushed work."""
    seen = _seen(log)
    return seen.start == log.start and seen.sent_back


def _goes_back(branch: Branch, seen: Seen, logged: LogState) -> bool:
    """Whether the agent should be asked to push.

    It is not asked if the unpushed work was there before and this turn has edited nothing. A turn
    that only answers a question must not push what a stopped turn has left.
    """
    if not branch.unpushed or seen.sent_back or seen.refused:
        return False
    made = (write.tool for write in logged.writes.values() if write.status != "failed")
    return branch.unpushed != seen.left or "edit" in map(offer.RULES.get, made)


def _seen(log: ConversationLog) -> Seen:
    return msgspec.json.decode(log.note(NOTE) or "{}", type=Seen)


async def _save(log: ConversationLog, seen: Seen) -> None:
    if seen != _seen(log):
        await log.stage(Note(key=NOTE, text=msgspec.json.encode(seen).decode()))


def _has_unmade_push(logged: LogState) -> bool:
    """Whether the model has called for more pushes in this turn than were begun.

    That shows that one was not approved, because such a call is never begun.
    """
    messages = logged.messages[logged.turn_index :]
    asked = sum(call.name == offer.PUSH.name for one in messages for call in calls_of(one))
    return asked > sum(write.tool == offer.PUSH.name for write in logged.writes.values())
