"""Adds checking and merging to a node: the hooks around a turn, the lander and the commands.

The lander is the task that merges outside turns. Without `workspace.check`, an item still shows its
branch.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from actors.delivery import Defer
from actors.fleet.lease import SeatLease
from actors.ports import BrokerError
from crewlet.agents.prompt import FeatureBriefing
from crewlet.agents.tasks import continued_task
from crewlet.agents.turn_workspace import has_workspace, spec_of, workspace_for
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.service import conversation_of
from crewlet.agents.workspaces.tree import Damaged
from crewlet.company import Company
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import CrewletError, SeatBlocked, StoreUnavailable
from crewlet.features.landing.checks.background.closed import freeing_checkouts
from crewlet.features.landing.checks.background.upkeep import upkeep
from crewlet.features.landing.checks.erasure import LandingEraser
from crewlet.features.landing.checks.git.runner import quoted_command, workspaces_of
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.landing import ENDED_STATES, Landing
from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.checks.people.requests import asked_merge_of
from crewlet.features.landing.checks.recording.recorder import consent_at_start
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.landing.checks.turn.claims import ClaimGate, can_fix_failures, has_checkout
from crewlet.features.landing.checks.turn.finish import (
    FinishToolSource,
    delegating_item_key,
    helped_item,
)
from crewlet.features.landing.checks.verbs import VERBS
from crewlet.features.work.tracker.answers import ItemComments
from crewlet.features.work.tracker.lookup import item_of
from crewlet.features.work.wakes.singleton import WakeSingleton
from crewlet.framework.feature import Companion, Host, Parts
from crewlet.sources.native import TRACKER, Delivery
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import OPERATOR
from crewlet.storage.statelog.refusals import LogRefusal
from crewlet.turns.attempt import Stopped
from crewlet.turns.context import fence_of
from crewlet.turns.contract.outcomes import ended_with
from crewlet.turns.contract.turn import Outcome, Turn, Unavailable, state_of
from crewlet.turns.hooks import Call, TurnHooks
from crewlet.turns.pending import PendingTurn
from crewlet.turns.runs.state_machine import Run

if TYPE_CHECKING:
    from crewlet.features.landing.checks.merging.controller import LandingController
    from crewlet.features.work.tracker.results import Detail

DEFER_S: Final = 2.0
"""How long a seat's mail is deferred after an error in one of the hooks below."""


def _has_any_workspace(company: Company, handle: str) -> bool:
    return bool(company.workspaces)


def _may_send_delegated_work_back(company: Company, handle: str) -> bool:
    """Whether a person could send back work that a seat has done for a colleague's item."""
    return bool(company.projects) and company.has_merges


def _what_merges(
    landings: Sequence[Landing], key: str, merge: str, automerge: str, *, has_hint: bool
) -> list[str]:
    """Return a list with the sentence that tells the agent when its work will be merged, if any.

    `landings` has the landings of the turn's conversation, `key` is the turn's item or '', and
    `merge` is the merge mode. `has_hint` says that `CheckHooks._hint_for` already has a sentence
    for it.
    """
    unmerged = [landing for landing in landings if landing.has_work]
    if merge == "off":
        return []
    if key and any(not landing.is_proposed for landing in unmerged):
        return [sentences.not_claimed_yet(key)]
    if has_hint:
        return []
    asking = [landing for landing in unmerged if landing.state in ("waiting", "declined")]
    if any(landing.needs_approval(automerge) for landing in asking):
        return [sentences.NEEDS_APPROVAL]
    if not key:
        return []
    may_have_objections = merge == "auto" and any(landing.passed for landing in unmerged)
    return [sentences.MAY_MERGE if may_have_objections else sentences.STATES[merge]]


async def setup(host: Host) -> Parts:
    checks = CheckHooks(host)
    host.runs.on_verdict.append(checks.apply_answer)
    host.use(WakeSingleton).listen_to(TRACKER, checks.on_tracker_change)
    host.use(ItemComments).after_answer = checks.after_answer
    host.use(ItemComments).has_other_claim = checks.has_other_claim
    own = TurnHooks(
        answers=(checks.apply_answers_in_messages,),
        wrap=(checks.wrap,),
        enter=(checks.enter, checks.start),
    )
    on_items = TurnHooks(answers=(checks.apply_comments, checks.skip_reviews))
    on_delegated = TurnHooks(helped_item=(partial(helped_item, host),)).only_for(
        _may_send_delegated_work_back
    )
    return Parts(
        chores=(freeing_checkouts(host),),
        running=(partial(upkeep, host),),
        verbs=VERBS.bound(host),
        tools=(FinishToolSource(host),),
        briefing=(checks.briefing,),
        hooks=own.only_for(has_workspace) + on_items.only_for(_has_any_workspace) + on_delegated,
        companions=(Companion("lander", checks.run_lander, checks.needs_lander),),
        reasons=(checks.reasons,),
        erasers=(LandingEraser(host, checks.controllers),),
        retire=(LandingStore(host.store).unlist_all,),
        open_ids=(LandingStore(host.store).unmerged_tasks,),
        provides=(ClaimGate(host), checks.controllers),
    )


class CheckHooks:
    """The hooks and callbacks of this feature.

    Each first tests cheaply whether it applies, and only then imports the module that does the
    work. Those modules load the tracker and the programs, which not every node needs.
    """

    def __init__(self, host: Host) -> None:
        self._host = host
        self.controllers = LandingControllers(host)

    def needs_lander(self, handle: str) -> bool:
        """Whether the seat has a repository, or still has a request to merge."""
        spec = self._host.company().workspaces.get(handle)
        return bool(spec and spec.repo) or any(map(asked_merge_of, self._host.runs.of(handle)))

    async def run_lander(self, handle: str, lease: SeatLease) -> None:
        from crewlet.features.landing.checks.background.lander import Lander

        await Lander(self.controllers.of(handle, lease.fence), lease).run()

    async def apply_answer(self, run: Run) -> None:
        """Apply a person's answer to a merge request at once, if the seat's controller is here."""
        if asked_merge_of(run) and (controller := self.controllers.latest(run.handle)):
            from crewlet.features.landing.checks.consent import answers

            with suppress(BrokerError, CrewletError, TimeoutError):  # the lander tries again
                await answers.apply_answer(controller, run)

    async def apply_answers_in_messages(self, work: PendingTurn) -> Defer | None:
        """Before a turn, apply the answers to merge requests that are in the seat's mail."""
        handle = work.seat.handle
        # An adopted turn resumes an agent program that has outlived a node's restart. It must run
        # whatever its mail says, because only that turn can end the program.
        if handle not in self._host.company().workspaces or work.adopted_turn:
            return None
        from crewlet.features.landing.checks.consent import answers

        try:
            await answers.apply_from_messages(
                self.controllers.of(handle, work.partition.fence), work
            )
        except CrewletError as error:
            return Defer(f"the answer to a merge could not be recorded: {error}", DEFER_S)
        return None

    async def apply_comments(self, work: PendingTurn) -> Defer | None:
        """Before a turn on an item, apply the people's comments in its mail to the landings."""
        if work.adopted_turn or not work.partition.key.startswith(f"{TRACKER}:"):
            return None
        if not any(spec.check for spec in self._host.company().workspaces.values()):
            return None
        from crewlet.features.landing.checks.consent import comments

        try:
            await comments.apply_from_messages(
                self.controllers.of(work.seat.handle, work.partition.fence), work
            )
        except CrewletError as error:
            return Defer(f"a person's comment could not be recorded: {error}", DEFER_S)
        return None

    async def on_tracker_change(self, delivery: Delivery) -> None:
        """Reply to a person's change in the tracker, if any workspace has a check."""
        has_checks = any(spec.check for spec in self._host.company().workspaces.values())
        if has_checks and delivery.role == OPERATOR and delivery.changes:
            from crewlet.features.landing.checks.consent import goals

            await goals.handle_change(self._host, delivery)

    async def after_answer(self, handle: str, item: Detail, op_id: str) -> None:
        if handle in self._host.company().workspaces:
            from crewlet.features.landing.checks.consent import hints

            await hints.post_after_reply(self._host, handle, item, op_id)

    async def has_other_claim(self, handle: str, item: Detail) -> bool:
        """Whether another seat has called the item finished, with work that is not yet merged."""
        landings = await LandingStore(self._host.store).of_item(item.id)
        others = (
            landing
            for landing in landings
            if landing.seat != handle and landing.state not in ENDED_STATES
        )
        return any(item.key in landing.claimed_states for landing in others)

    async def skip_reviews(self, work: PendingTurn) -> Defer | None:
        """Before a reviewer's turn, skip the mail that needs no review."""
        if work.adopted_turn or not work.partition.key.startswith(f"{TRACKER}:"):
            return None
        company = self._host.company()
        if not company.reviewers or not can_fix_failures(company, work.seat.handle):
            return None
        from crewlet.features.landing.checks.turn import reviewer

        try:
            with suppress(Rejected):  # the item was purged
                await reviewer.skip_needless(self._host, work)
        except CrewletError as error:
            return Defer(f"the item cannot be read: {error}", DEFER_S)
        return None

    def reasons(self, handle: str) -> list[tuple[str, str]]:
        """Return a sentence for each of the seat's branches that waits outside a turn."""
        if (controller := self.controllers.latest(handle)) is None:
            return []
        return [
            ("landing", sentences.progress(landing, controller.doing.get(landing.id, "")))
            for landing in controller.landings.values()
            if (landing.waits_for or landing.state == "waiting") and not landing.in_turn
        ]

    async def briefing(self, turn: Turn) -> FeatureBriefing:
        """Return the part of the turn's briefing that explains checks and merges."""
        if state_of(turn).reviews:
            from crewlet.features.landing.checks.turn import reviewer

            return await reviewer.briefing(self._host, turn)
        if (spec := self._spec_of(turn)) is None or not spec.check or state_of(turn).tool_limit:
            return FeatureBriefing()
        landings = self._controller_of(turn).landings.values()
        own_landings = [
            landing
            for landing in landings
            if landing.last_turn.conversation == conversation_of(turn)
        ]
        claim_again = [
            sentences.claim_again(landing) for landing in own_landings if landing.claimed_states
        ]
        hint = await self._hint_for(turn)
        consent = consent_at_start(self._host, turn)
        merge_rules = _what_merges(
            own_landings,
            item_of(turn),
            consent.mode(spec.merge),
            consent.automerge,
            has_hint=bool(hint),
        )
        if merge_rules and item_of(turn) and spec.reviewer:
            merge_rules.append(sentences.reviewed_first(spec.reviewer))
        if await FinishToolSource(self._host).tools(turn):
            # It has a tool to call its work finished.
            merge_rules.append(sentences.WITHOUT_ITEM)
            claim_again += [
                sentences.FINISH_AGAIN
                for landing in own_landings
                if landing.hold and not landing.claimed_states
            ]
        elif spec.merges and delegating_item_key(turn):
            merge_rules.append(sentences.DELEGATED_WORK)
        elif spec.forge and not (spec.merges and item_of(turn)):
            merge_rules.append("Set an item to done when its work is finished.")
        if spec.forge:
            merge_rules.append(sentences.PULL_REQUEST)
        rules = [
            f"Your pushed work must pass {quoted_command(spec.check)}.",
            *merge_rules,
            *claim_again,
            *hint,
        ]
        from crewlet.features.landing.checks.turn.reading import record_instructions

        await record_instructions(turn, consent.instructions)
        if consent.instructions:
            rules.append(sentences.INSTRUCTED)
        facts = (state_of(turn).taken_out, sentences.quoted_instructions(consent.instructions))
        return FeatureBriefing(" ".join(rules), "\n\n".join(filter(None, facts)))

    async def _hint_for(self, turn: Turn) -> list[str]:
        """Return a list with one sentence that quotes the node's hint on this item, if any.

        The hint tells people what would merge the work. The node appends it to the agent's reply.
        """
        landings = [
            landing
            for landing in self._controller_of(turn).landings.values()
            if item_of(turn) in landing.keys
        ]
        if not landings or landings[0].passed is None:
            return []
        from crewlet.features.landing.checks.consent.hints import hints_on
        from crewlet.features.landing.checks.machine.hint import for_reply

        with suppress(CrewletError):  # the reply gets the hint even if the agent is not told
            found, _ = await hints_on(self._host, landings[0], item_of(turn))
            hint = for_reply(found)
            return [sentences.hint_for_agent(hint.text)] if hint else []
        return []

    async def wrap(self, call: Call, turn: Turn) -> Outcome | Stopped:
        """Run the turn's handler (`call`), and check the work that it pushes.

        A reviewer's turn, and one for which `_spec_of` gives None, runs without a check.
        """
        if (spec := spec_of(turn)) is not None:
            state_of(turn).owner_of = partial(self._owner_of, turn, spec.repo)
            try:
                await self._continue_task(turn, spec)
            except SeatBlocked as error:
                return ended_with(error)
            except (OSError, StoreUnavailable) as error:
                return Unavailable(f"the task's checkout could not be found ({error})")
        if (spec := self._spec_of(turn)) is None:
            return await call(turn)
        from crewlet.features.landing.checks.turn import reviewer
        from crewlet.features.landing.checks.turn.checked_turn import CheckedTurn
        from crewlet.features.landing.checks.turn.start import choose_branches

        try:
            is_reviewer = turn.seat.handle in self._host.company().reviewers
            if is_reviewer and await reviewer.prepare(self._host, turn):
                return await call(turn)
            await choose_branches(self._controller_of(turn), turn, spec)
            return await CheckedTurn(self._controller_of(turn), call, spec).run(turn)
        except (SeatBlocked, GitFailed, Damaged) as error:
            return ended_with(error)  # git's failure on one branch must not hold the whole seat
        except (OSError, StoreUnavailable, LogRefusal, Rejected) as error:
            return Unavailable(f"the work could not be checked ({error})")

    async def _continue_task(self, turn: Turn, spec: WorkspaceSpec) -> None:
        """If the turn continues an earlier task, give it the checkout of that task.

        The model's log of that task shows its edits, so it expects to find them in the files. A
        turn that a colleague has asked for may also get the branch of the colleague's earlier
        request.
        """
        workspaces = self._host.workspaces()
        task = await continued_task(turn)
        if not workspaces or not has_checkout(self._host.company(), turn.seat.handle):
            return
        if task:
            await workspaces.continue_task(turn, spec, task)
        if task or turn.delegation_chain:
            from crewlet.features.landing.checks.turn.delegated import choose_delegated_branch

            await choose_delegated_branch(self._controller_of(turn), workspaces, turn, spec)

    def enter(self, turn: Turn) -> AbstractAsyncContextManager[None] | None:
        """Return a context that reads the checkout's branch after the handler has run, or None.

        A model or a program needs none, because the feature `coding` reads its branch.
        """
        if (spec := self._spec_of(turn)) is None or can_fix_failures(
            self._host.company(), turn.seat.handle
        ):
            return None
        return self._reading_branch(turn, spec)

    @asynccontextmanager
    async def _reading_branch(self, turn: Turn, spec: WorkspaceSpec) -> AsyncIterator[None]:
        async with workspace_for(turn) as workspace:
            assert workspace is not None
            yield
            try:
                state_of(turn).branch = await workspaces_of(turn).branch(workspace, spec)
            except (GitFailed, Damaged, SeatBlocked, OSError) as error:
                state_of(turn).work = f"unknown whether anything was pushed: {error}"

    def start(self, turn: Turn) -> AbstractAsyncContextManager[None] | None:
        if (spec := self._spec_of(turn)) is None:
            return None
        from crewlet.features.landing.checks.turn.start import starting

        return starting(self._controller_of(turn), turn, spec)

    async def _owner_of(self, turn: Turn, repo: str, branch: str) -> str:
        """Return the seat that owns a branch which was made for an item, or ''."""
        controller = self._controller_of(turn)
        landing = await controller.store.get(
            (await controller.blank_landing(repo, branch, item_of(turn))).id
        )
        return landing.seat if landing is not None and landing.made_for_item else ""

    def _spec_of(self, turn: Turn) -> WorkspaceSpec | None:
        """Return the turn's workspace settings if this feature follows its work, or else None.

        It does if the turn is no review, has a git checkout, and has a check or an item.
        """
        spec = None if state_of(turn).reviews else spec_of(turn)
        if (
            spec is None
            or not spec.repo
            or not (spec.check or item_of(turn) or delegating_item_key(turn))
        ):
            return None
        return spec if has_checkout(self._host.company(), turn.seat.handle) else None

    def _controller_of(self, turn: Turn) -> LandingController:
        return self.controllers.of(turn.seat.handle, fence_of(turn))
