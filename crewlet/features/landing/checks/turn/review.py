"""Checks the work behind one answer of an agent, and returns what goes back to the agent.

It stores what the turn has called finished (its claims), and has the branch checked. Two things can
go back to the agent as new input for the same turn: a failed check, or a reminder to call a newer
commit finished.

The turn's `CheckNote` has its claims and failures so far, and survives a crash.
"""

from datetime import datetime
from functools import partial
from typing import Final

from msgspec.structs import replace

from crewlet.agents.conversation.memory.conversation_log import ConversationLog
from crewlet.agents.conversation.turn_entries import CHECK
from crewlet.agents.job import job_of
from crewlet.agents.posting import posts_answer
from crewlet.agents.programs.output import call_rows, stored
from crewlet.agents.tasks import earlier_task
from crewlet.agents.tools.limits import cut
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.service import conversation_of
from crewlet.common.redaction import redacted_for_storage
from crewlet.common.wording import CHECK_FAILED
from crewlet.features.approvals.approvals import origin_of_request
from crewlet.features.coding.tools.loss import loss_in
from crewlet.features.landing.checks.git.repositories import is_same_repo
from crewlet.features.landing.checks.git.runner import CheckRun, Tips
from crewlet.features.landing.checks.judging.judge import unchanged
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine import inputs, retries, sentences
from crewlet.features.landing.checks.machine.landing import NEVER, Landing, LastTurn
from crewlet.features.landing.checks.machine.verdict import NO_ITEM, CheckNote, CheckResult
from crewlet.features.landing.checks.merging.controller import LandingController
from crewlet.features.landing.checks.merging.merger import Merger
from crewlet.features.landing.checks.people.colleagues import checkouts_of_task, missed_reply
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.features.landing.checks.recording.recorder import consent_at_start
from crewlet.features.landing.checks.turn import beside_answer
from crewlet.features.landing.checks.turn.claims import can_fix_failures, turn_key_of
from crewlet.features.landing.checks.turn.reading import item_for, reading_progress, turn_start
from crewlet.features.work.tracker.lookup import item_of
from crewlet.sources.native import TRACKER
from crewlet.turns.context import confirm, node_context
from crewlet.turns.contract.branch import Branch
from crewlet.turns.contract.turn import Turn, state_of

MAX_ANSWER_CHARS: Final = 4000
CLAIM_AFTER_LOSS: Final = (
    "If the pushed branch has all of the work by now, repeat the call with which you called it "
    "finished; the earlier one no longer counts. Then answer again."
)


class AnswerReview:
    """Handles one answer. Each step is safe to repeat. Methods raise as those of `Merger`."""

    def __init__(
        self, controller: LandingController, turn: Turn, log: ConversationLog, landing: Landing
    ) -> None:
        context = node_context(turn)
        assert context is not None
        self._host = controller.host
        self._controller = controller
        self._turn = turn
        self._log = log
        self._note = CheckNote.of(log)
        self._turn_key = turn_key_of(log)
        # A rerun is the same turn again, as after a crash.
        self._is_rerun = landing.last_turn.turn_key == self._turn_key
        # True if a model runs the turn, so that a failure or a reminder can go back to it.
        self._can_fix = can_fix_failures(self._host.company(), turn.seat.handle)
        self._automerge = consent_at_start(self._host, turn).automerge
        self._merger = Merger(
            controller,
            job_of(turn, is_trusted=log.state.insiders),
            landing,
            in_turn=True,
            report=partial(context.report, CHECK),
            on_ran=self._record_run,
            confirm=partial(confirm, turn),
        )

    @property
    def _landing(self) -> Landing:
        return self._merger.landing

    async def run(self, branch: Branch) -> str:
        """Store the claims and check the branch. Return the next message for the agent, or ''.

        With '', the answer is accepted, even if the check has failed for good.
        """
        tips = await self._merger.fetch("")
        if tips.head != self._landing.head:
            work = await self._merger.work_at(tips, branch.unpushed)
            turn_items = await item_for(self._host, self._turn, self._log, item_of(self._turn))
            await self._merger.apply(inputs.Pushed(work, turn_items))
        landing = self._landing
        is_rerun = self._is_rerun
        if is_rerun and landing.state == "merged" and landing.check is not None:
            return await self._accept(landing.check)
        if not is_rerun and not self._needs_verdict():
            return ""
        # The work of a rerun may have passed its check before the crash.
        has_passed = is_rerun and landing.state not in ("pushed", "failed")
        if not has_passed and (ask_to_claim_again := await self._end_claims_after_loss()):
            return ask_to_claim_again
        last_shown = self._note.last_result or (None if is_rerun else landing.check)
        if landing.is_stopped():
            # `automerge` may have come during the turn, and lets a claim count.
            self._automerge = (await read_consent(self._host, landing, exact=False)).automerge
        await self._merger.apply(await self._describe_answer(tips))
        self._note.is_answered = True
        result = await self._verdict_without_check(
            tips, branch.unpushed and branch.unpushed_and_why
        )
        earlier = self._earlier_verdict()
        if result is None and await self._must_remind():
            earlier = await self._merger.check(tips, earlier)
            if earlier.verdict == "passed":
                return await self._remind(earlier)
            result = earlier if earlier.verdict == "failed" else None
        result = result or await self._merger.attempt(tips, earlier)
        if result.verdict == "failed":
            return await self._after_failure(result, last_shown)
        return await self._accept(result)

    def _needs_verdict(self) -> bool:
        """Whether this answer needs a verdict. One that only talks about checked work does not."""
        landing = self._landing
        if self._note.claims or ({NO_ITEM, *landing.claimed_states} & self._note.taken_back):
            return True
        is_unjudged = (
            landing.check is None
            or landing.state in ("pushed", "failed", "held")
            or landing.in_turn
        )
        return bool(landing.head) and is_unjudged

    # -- the claims ---------------------------------------------------------------------

    async def _end_claims_after_loss(self) -> str:
        """If a power cut has lost edits, end the turn's claims and ask the agent for new ones.

        A claim may be about the lost edits. That is so even for one made after the restart, which
        may come from an answer in the log. Return the message for the agent, once for each loss, or
        ''.
        """
        note = self._note
        loss = loss_in(self._turn, self._log)
        if loss in ("", note.loss) or not note.claims or not self._can_fix:
            return ""
        note.loss = loss
        # `()` equals no real progress, so `_claim_change` finds that each claim has lapsed.
        note.progress_at_claim = dict.fromkeys(note.claims, ())
        await self._log.stage(note.row())
        return f"{sentences.NOT_POSTED} {loss} {CLAIM_AFTER_LOSS}"

    async def _describe_answer(self, tips: Tips) -> inputs.Answered:
        """Describe this answer for the merge rules: its items, its claim and its origin."""
        turn = self._turn
        log = self._log
        company = self._host.company()
        claims = dict.fromkeys(self._note.taken_back & self._landing.claimed_states.keys(), "")
        items = [
            replace(item, claimed_state=claim)
            for key, claim in (claims | self._note.claims).items()
            for item in await item_for(self._host, turn, log, key)
        ]
        last_turn = LastTurn(
            origin=origin_of_request(turn, company, self._host.node_id, self._controller.fence),
            conversation=conversation_of(turn),
            turn_key=self._turn_key,
            began=turn_start(log),
            is_trusted=log.state.insiders,
            posts_answer=posts_answer(company, turn),
            sent_back=self._note.sent_back,
        )
        has_model = self._host.is_agent_or_program(turn.seat.handle)
        return inputs.Answered(
            last_turn=last_turn,
            base=tips.base_name,
            answer=cut(redacted_for_storage(log.answer or ""), MAX_ANSWER_CHARS),
            items=tuple(items),
            claim=await self._claim_change(),
            why_needs_person=await self._why_needs_person(tips),
            may_offer_delegated_work=has_model and self._merger.runner.spec.merges,
            has_outsider_text=bool(await state_of(turn).insiders_limit()),
            instructed_until=self._instructed_until(),
            told_act_ids=self._note.told_act_ids if self._can_fix else (),
            automerge=self._automerge,
        )

    def _instructed_until(self) -> datetime:
        """Return the time of the `automerge` that this turn was told of.

        Only a model is told. Anything after the turn's start is left out, because a retry of the
        turn may not show it.
        """
        at = consent_at_start(self._host, self._turn).automerge_at or NEVER
        return at if self._can_fix and at <= turn_start(self._log) else NEVER

    async def _claim_change(self) -> inputs.ClaimChange:
        """Return what this answer does to the claim; `inputs.Answered` explains the values."""
        landing = self._landing
        note = self._note
        if not self._can_fix and not self._merger.runner.spec.merges:
            return "new"
        taken_back = {NO_ITEM, *landing.claimed_states} & note.taken_back
        if taken_back - note.claims.keys():  # and not claimed again
            return "lapsed"
        # A claim lapses if the turn has got a message or read a comment since it made the claim.
        for key, progress in note.progress_at_claim.items():
            if progress != await reading_progress(self._host, self._turn, self._log, key):
                return "lapsed"
        if note.claims:
            # The claim of another item does not renew that of the branch's own item.
            own = (one for one in landing.items if one.id == landing.made_for_item)
            lacks_own = any(one.claimed_state and one.key not in note.claims for one in own)
            return "kept" if note.is_answered or (lacks_own and self._can_fix) else "new"
        if not self._can_fix:
            # A handler without a model claims an item once, and other work with each new commit.
            is_new_task = not landing.claimed_states and landing.check is None
            return "new" if landing.claimed_commit or is_new_task else "kept"
        # Outside an item, any further message may have changed the task, so the claim ends.
        return "lapsed" if landing.is_claimed and not item_of(self._turn) else "kept"

    async def _why_needs_person(self, tips: Tips) -> str:
        """Return why this turn's work may be merged only by a person's approval, or ''."""
        if not self._landing.work.files or self._landing.state == "merged":
            return ""
        if self._note.why_needs_person and not self._note.has_landing:
            return self._note.why_needs_person
        if not self._log.state.insiders:
            return sentences.OUTSIDER
        if self._can_fix and self._note.set_back - self._note.claims.keys():
            # The turn has made a claim and taken it back. The landing knows of neither.
            return sentences.STOPPED
        if self._can_fix and (
            channel := await missed_reply(self._host, self._landing, self._log.state)
        ):
            return sentences.missed_reply_of(channel.target)
        repository = await self._merger.runner.repository()
        for blocker in state_of(self._turn).blockers:
            head = blocker.tip_in(tips.refs)[1]
            is_included = head and await repository.contains(tips.head, head)
            if is_included and not await repository.contains(tips.base, head):
                return f"It contains the unmerged work of {blocker.key}, so a person decides."
        return (
            await self._missing_former_work(tips)
            if self._landing.made_for_item
            else await self._missing_part_of_task()
        )

    async def _missing_part_of_task(self) -> str:
        """Return a reason to ask a person if another branch has a part of this task's work, or ''.

        That happens to a handler without a model, which gets a new branch for each colleague's
        reply.
        """
        landing = self._landing
        others = [
            one
            for one in self._controller.landings.values()
            if one.id != landing.id and one.has_work
        ]
        if not others or not (task := await earlier_task(self._host.store, self._turn)):
            return ""
        names = await checkouts_of_task(self._host, landing.seat, task)
        parts = [one.branch for one in others if one.last_turn.conversation in names]
        return sentences.lacks_work_on(parts[0]) if parts else ""

    async def _missing_former_work(self, tips: Tips) -> str:
        """Return a reason to ask a person if a former assignee's work is missing here, or ''.

        On another node, the former assignee may have pushed only after the item was handed over.
        """
        landing = self._landing
        repository = await self._merger.runner.repository()
        for other in await self._controller.store.of_item(landing.made_for_item):
            is_former = (
                other.made_for_item == landing.made_for_item
                and other.id != landing.id
                and not other.is_by_non_assignee
            )
            is_here = is_same_repo(self._host, other.repo, landing.repo)
            if not (is_former and other.has_work and is_here):
                continue
            head = (await repository.fetch(other.branch)).get(HEADS + other.branch)
            if head and not await repository.contains(tips.head, head):
                return f"It lacks the item's work on {other.branch}, so a person decides."
        return ""

    async def _must_remind(self) -> bool:
        """Whether to ask the agent to claim again, because this turn has outdated its claim.

        If an earlier comment ended the claim, the turn's briefing has already said so.
        """
        landing = self._landing
        if landing.is_claimed or landing.approved_by or self._note.reminded or not self._can_fix:
            return False
        if landing.is_stopped(self._automerge):  # no further claim would count
            return False
        was_claimed = landing.claimed_states or (landing.claimed_commit and not landing.needs_claim)
        if not (self._note.claims or (was_claimed and landing.check is None)):
            return False
        return await HoldFinder(self._host, landing.seat, exact=False).first_hold(landing) is None

    async def _remind(self, passed: CheckResult) -> str:
        """Keep the pass in the note, and return the message that asks the agent to claim again."""
        self._note.reminded = True
        self._note.last_result = passed
        await self._stage_note()
        return f"{sentences.NOT_POSTED} {sentences.claim_again(self._landing)} Then answer again."

    # -- the verdict --------------------------------------------------------------------

    def _earlier_verdict(self) -> CheckResult | None:
        """Return the last verdict. A pass just before a reminder is only in the turn's note."""
        noted = self._note.last_result
        return noted if noted is not None and noted.verdict == "passed" else self._landing.check

    async def _verdict_without_check(self, tips: Tips, unpushed: str) -> CheckResult | None:
        """Return the verdict if it is known without running the check, or else None."""
        landing = self._landing
        spec = self._merger.runner.spec
        is_put_forward = bool(landing.claimed_states) or (spec.merges and landing.is_proposed)
        if (
            unpushed
            and is_put_forward
            and not (landing.state == "approved" and landing.approved_by)
        ):
            text = f"{CHECK_FAILED}: the checkout has work that is not pushed ({unpushed})."
            return CheckResult(verdict="failed", head=landing.head, text=text, reason="unpushed")
        if landing.state == "merged" or not landing.work.files or tips.head != landing.head:
            result = replace(unchanged(tips), head=landing.head)
            goals = await HoldFinder(self._host, landing.seat, exact=True).finished_goals(landing)
            await self._merger.apply(inputs.Unchanged(result, spec.merge, goals))
            return result
        earlier = self._note.last_result
        if earlier is not None and earlier.timed_out and earlier.head == tips.head:
            return earlier
        return None

    async def _after_failure(self, result: CheckResult, last_shown: CheckResult | None) -> str:
        """Return the failure as a message for the agent, or '' if it does not go back.

        `last_shown` is the last verdict that the agent was shown.
        """
        note = self._note
        limit = self._merger.runner.spec.check_retries
        if self._can_fix and retries.goes_back_to_agent(result, last_shown, note, limit):
            await self._merger.apply(inputs.Failed(result, "agent", in_turn=True))
            if retries.is_new_conflict(result, note):
                note.conflicts.append(result.base)
            note.sent_back += 1
            note.last_result = result
            await self._stage_note()
            text = sentences.failure_for_agent(
                result, self._landing.base, in_turn=True, is_rebased=self._landing.is_rebased
            )
            merge = self._merger.runner.spec.merge
            return sentences.with_claim_rule(text, self._landing, merge, self._automerge)
        if retries.needs_second_try(result, last_shown):
            result = await self._merger.attempt(await self._merger.on_current_base(), result)
        if result.verdict == "failed":
            fixer = retries.fixer_of(result, rechecks=0)
            failed = inputs.Failed(result, fixer, in_turn=True, is_rerun=self._is_rerun)
            await self._merger.apply(failed)
        return await self._accept(result)

    async def _accept(self, result: CheckResult) -> str:
        """Accept the answer, and attach the verdict to it. Return '': nothing goes to the agent."""
        landing = self._landing
        self._note.last_result = result
        await self._stage_note()
        state = state_of(self._turn)
        state.verdict = result.reported
        kind, _, key = landing.last_turn.origin.conversation_identity.partition(":")
        is_on_item = kind == TRACKER and key in landing.keys
        state.short_work = (
            beside_answer.short_report(landing, result, state.work) if is_on_item else ""
        )
        state.work = beside_answer.full_report(landing, result, state.work)
        return ""

    async def _stage_note(self) -> None:
        self._note.why_needs_person = self._landing.why_needs_person
        self._note.has_landing = True
        await self._log.stage(self._note.row())

    async def _record_run(self, ran: CheckRun) -> None:
        check = self._merger.runner.spec.check
        for row in call_rows(CHECK, check, ran.output, failed=bool(ran.failure)):
            await self._log.stage(stored(row))
