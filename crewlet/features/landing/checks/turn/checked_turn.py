"""Wraps a turn with a git checkout: records its branch, and checks the work of each answer.

A failed check goes back to the agent in the same turn. Until the verdict, the answer is kept in the
conversation's log as a draft. So after a crash during the check, the model is not called again.
"""

from datetime import timedelta

import structlog
from msgspec import structs

from crewlet.agents.calls.session import agent_session
from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.turn_entries import CHECK
from crewlet.agents.review import reviewed
from crewlet.agents.turn_workspace import has_sandbox
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.tree import Damaged
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import CrewletError
from crewlet.features.landing.checks.git.runner import CheckRunner, workspaces_of
from crewlet.features.landing.checks.git.work import work_on
from crewlet.features.landing.checks.machine import inputs
from crewlet.features.landing.checks.machine.landing import Item, Landing
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.landing.checks.turn.finish import delegating_item_key
from crewlet.features.landing.checks.turn.reading import record_reading
from crewlet.features.landing.checks.turn.review import AnswerReview
from crewlet.features.landing.checks.turn.start import lets_outsider_write
from crewlet.features.work.tracker.lookup import item_of, read_item
from crewlet.turns.attempt import Stopped
from crewlet.turns.context import node_context
from crewlet.turns.contract.branch import Branch
from crewlet.turns.contract.turn import Outcome, Suspend, Turn, state_of
from crewlet.turns.hooks import Call

log = structlog.get_logger(__name__)


class CheckedTurn:
    """One attempt at a turn, with its checks. `call` runs the seat's handler."""

    def __init__(self, controller: LandingController, call: Call, spec: WorkspaceSpec) -> None:
        self._controller = controller
        self._host = controller.host
        self._call = call
        self._spec = spec

    async def run(self, turn: Turn) -> Outcome | Stopped:
        """Run the handler. With a check, run it again each time that its work is sent back."""
        if not self._spec.check or state_of(turn).tool_limit:  # it could fix no failure
            return await self._recorded(turn)
        has_sandbox(self._spec)  # raises if the check could not run, before a model is paid
        state_of(turn).before_setup = CheckRunner(turn, self._spec).start_seat_cache
        return await reviewed(self._with_new_deadline, turn, self._review, self._host.runs.programs)

    async def _with_new_deadline(self, turn: Turn) -> Outcome | Stopped:
        """Run the handler with a fresh deadline, so that checks do not use up `timeout_s`."""
        context = node_context(turn)
        assert context is not None
        deadline = self._host.clock.now() + timedelta(seconds=turn.timeout_s)
        return await self._recorded(structs.replace(turn, deadline=deadline).at(context))

    async def _recorded(self, turn: Turn) -> Outcome | Stopped:
        """Run the handler, and then record its branch.

        A failure to record is only logged, because it must not make a finished handler run again.
        """
        state = state_of(turn)
        state.branch = None
        outcome = await self._call(turn)
        try:
            if (branch := state_of(turn).branch) is not None:
                await self._record(turn, branch)
            if isinstance(outcome, Suspend) and self._spec.check:
                await record_reading(self._controller, turn, (await agent_session(turn)).log)
        except (CrewletError, GitFailed, OSError) as error:
            log.warning("work_not_recorded", seat=turn.seat.handle, error=str(error))
        return outcome

    async def _record(self, turn: Turn, branch: Branch) -> None:
        """Store in the branch's landing what the turn has pushed, or has left unpushed."""
        landing = await self._landing(turn, branch)
        if self._spec.merges and not set(branch.starts) <= set(landing.starts):
            # The turn has fetched.
            landing = await self._controller.apply(
                landing, inputs.Started(landing.base, branch.starts)
            )
        if not (branch.head or branch.unpushed or landing.work.unpushed):
            return
        work = structs.replace(landing.work, unpushed=branch.unpushed_and_why)
        if branch.head != landing.head:
            repository = await workspaces_of(turn).repository(self._spec)
            work = await work_on(branch, turn.seat.handle, repository)
        key = item_of(turn)
        item = await read_item(self._host.state_logs, key, stale=True) if key else None
        items = (Item(key, item.id),) if item else ()
        # `has_outsider` was stored at the turn's start, but a merge since then has cleared it.
        has_edited = bool(branch.unpushed) or branch.head not in ("", landing.head)
        has_outsider = has_edited and lets_outsider_write(self._host.company(), turn, self._spec)
        if has_edited and (asked := delegating_item_key(turn)):
            await self._controller.store.index_requested_work(asked, landing.id)
        await self._controller.apply(landing, inputs.Pushed(work, items, has_outsider=has_outsider))

    async def _landing(self, turn: Turn, branch: Branch) -> Landing:
        return await self._controller.of_branch(self._spec.repo, branch.name, item_of(turn))

    async def _review(self, turn: Turn, log: ConversationLog) -> str:
        """Check the work behind an answer. Return a message for the agent, or '' to accept it."""
        context = node_context(turn)
        assert context is not None
        state = context.state
        if (branch := state.branch) is None:
            # The retry prepares the checkout anew, and holds the seat if that is the cause.
            raise Damaged(f"the work cannot be checked: {state.work}")
        try:
            await record_reading(self._controller, turn, log)
            review = AnswerReview(self._controller, turn, log, await self._landing(turn, branch))
            return await review.run(branch)
        except inputs.Stale as error:
            state.work = f"No verdict: {error}.\n{state.work}"
            state.lacks_verdict = True
            return ""
        finally:
            context.report(CHECK, "")
