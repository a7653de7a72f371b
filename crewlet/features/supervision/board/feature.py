"""Adds the hooks that skip or stop a model's work on an item that was closed or reassigned.

For example, a person closes ENG-7 while an agent works on it. The agent's turn is stopped, and
waiting messages about ENG-7 may be skipped.

The other modules of this folder need the tracker, and are imported on first use.
"""

import asyncio
import re
from functools import partial
from typing import Final

from actors.consumer.leased_mailbox import is_leased
from actors.delivery import Defer, FreeDefer
from crewlet.agents.services import agents_of
from crewlet.agents.workspaces.pull_requests import ITEM_NAME
from crewlet.agents.workspaces.service import branches_of
from crewlet.broker.queue.decode import event_of
from crewlet.common.chores import Chore, try_each
from crewlet.company import Company
from crewlet.errors import CrewletError
from crewlet.features.supervision.board.answering import Answering
from crewlet.framework.domains.seats import is_agent_or_program
from crewlet.framework.feature import Host, Parts
from crewlet.sources.native import TRACKER
from crewlet.turns.attempt import Stopped
from crewlet.turns.build import charge_of
from crewlet.turns.context import conversation_in, node_context
from crewlet.turns.contract.turn import Outcome, Turn
from crewlet.turns.hooks import Call, TurnHooks
from crewlet.turns.messages.constituent import lenient_constituent_of
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.proposal import PLAN
from crewlet.turns.runs.publication import MERGE
from crewlet.turns.runs.state_machine import Run

SWEEP_EVERY_S: Final = 3.0


async def setup_turns(host: Host) -> Parts:
    """Add the hook that watches an item while a turn works on it."""
    return Parts(hooks=TurnHooks(wrap=(partial(_watch, host),)).only_for(_applies_to))


async def setup(host: Host) -> Parts:
    """Add the hook that skips needless messages, and the sweep that withdraws needless requests."""
    hooks = TurnHooks(guards=(partial(_skip_needless, host),)).only_for(_applies_to)
    sweep = Chore("board", partial(_sweep_requests, host), SWEEP_EVERY_S, first_s=SWEEP_EVERY_S)
    return Parts(hooks=hooks, chores=(sweep,), provides=(Answering(host),))


def _applies_to(company: Company, handle: str, runs_model: bool = True) -> bool:
    """Whether these hooks apply to the seat: only to a model or an agent program, with a tracker.

    Other handlers get every event, and decide for themselves.
    """
    return bool(company.projects) and is_agent_or_program(company, handle, runs_model)


async def _watch(host: Host, call: Call, turn: Turn) -> Outcome | Stopped:
    """Run the turn. If a model works on a tracker item or its pull request, watch that item."""
    item = turn.work_item
    context = node_context(turn)
    if item is None or context is None:
        return await call(turn)
    if not _applies_to(host.company(), turn.seat.handle, context.runs_model):
        return await call(turn)
    from crewlet.features.supervision.board.parts import wait_for_reasons
    from crewlet.features.supervision.board.watch import ItemWatch

    key = item.id if item.backend == TRACKER else await _item_of_branch(turn)
    if any(event.event_type == "item.unblocked" for event in turn.events):
        await wait_for_reasons(host, key)
    return await (ItemWatch(host, turn, context, key).run(call) if key else call(turn))


async def _item_of_branch(turn: Turn) -> str:
    """The key of the item for which the seat made the branch of this pull request, or ''."""
    handle = turn.seat.handle
    branch_names = [one.metadata.get(fact) for one in turn.events for fact in ("head", "branch")]
    # A plain comment names no branch, so also look for the checkouts of this pull request.
    if (agents := agents_of(turn)) and agents.workspaces:
        records = (await asyncio.to_thread(agents.workspaces.records, handle)).values()
        branch_names += [
            one.origin.branch for one in records if conversation_in(turn) in one.pull_requests
        ]
        # Prefer the checkout's record to the branch's name, which may have a suffix or be a former
        # assignee's.
        for one in records:
            if one.origin.branch in branch_names and one.conversation.startswith(f"{TRACKER}:"):
                return one.conversation.removeprefix(f"{TRACKER}:")
    for branch in map(str, branch_names):
        # The name ends with the item's key, perhaps after `tracker-` and before a suffix.
        found = re.search(rf"/(?:{TRACKER}-)?({ITEM_NAME})(?:-\w{{10}})?$", branch)
        if found and branch in branches_of(handle, f"{TRACKER}:{found[1].upper()}"):
            return found[1].upper()
    return ""


async def _skip_needless(host: Host, work: PendingTurn) -> Defer | None:
    """Before a turn, skip the messages that a change of their item has made needless.

    If the item cannot be read, return a `Defer`, so that the messages wait.
    """
    # An adopted turn is never skipped: its agent program still runs, and only the turn can end it.
    if work.adopted_turn or not _applies_to(host.company(), work.seat.handle, work.runs_model):
        return None
    item = charge_of(
        [lenient_constituent_of(event_of(message)) for message in work.messages]
    ).work_item
    if item is None or item.backend != TRACKER:
        return None
    from crewlet.features.supervision.board.board import MessageFilter

    try:
        await MessageFilter(host).skip_needless(work, item.id)
    except CrewletError as error:
        defer = FreeDefer if is_leased(work.messages[0].delivery) else Defer
        return defer(f"cannot read {item.id}: {error}", SWEEP_EVERY_S)
    return None


async def _sweep_requests(host: Host) -> None:
    """Withdraw the open requests whose item was closed or reassigned.

    This cannot be left to the seat's next turn. A busy or paused seat reads no messages, and its
    requests would stay in people's inboxes.
    """
    if host.company().projects:
        await try_each(
            partial(_withdraw_if_needless, host, run) for run in host.runs.open_requests()
        )


async def _withdraw_if_needless(host: Host, run: Run) -> None:
    """Withdraw the run's request if its item was closed or reassigned, on the seat's own node."""
    if run.request is None or host.fleet.owner_of(run.handle) != host.node_id:
        return
    # The features that ask for a merge or about a plan end those requests themselves.
    if run.request.tool in (MERGE, PLAN) or not _applies_to(host.company(), run.handle):
        return
    from crewlet.features.supervision.board.board import MessageFilter

    if (item := run.origin.work_item) is not None and item.backend == TRACKER:
        await MessageFilter(host).withdraw_if_overruled(run, item.id)
