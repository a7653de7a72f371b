"""From one answer to its verdict, and what follows from that. Each step may be repeated."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct, structs

from crewlet.agents.log import ConversationLog
from crewlet.agents.programs.output import call_rows, stored
from crewlet.agents.prompt import fenced
from crewlet.agents.turn_steps import CHECK
from crewlet.agents.workspaces.branch import Branch, changes_between, listed
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.events import Event, Trace
from crewlet.events.bodies import WorkChecked
from crewlet.events.ids import derived_id
from crewlet.features.checks.evidence import Work, save_work, work_on
from crewlet.features.checks.items import Items, code_block
from crewlet.features.checks.judge import Bases, Judge, unchanged
from crewlet.features.checks.requests import Answer, MergeRequests
from crewlet.features.checks.trial import Ran, Tips, Trials, named
from crewlet.features.checks.verdict import Finding, Progress
from crewlet.features.feature import Host
from crewlet.features.tracker.lookup import item_of
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.operation_id import derived_op_id
from crewlet.turns.context import confirm
from crewlet.turns.contract.turn import Turn, state_of
from crewlet.turns.runs.publication import Publication
from crewlet.wording import CHECK_FAILED, argument

QUESTION_CHARS: Final = 1500
"""Of the check's output, in the question to a person."""

BACK: Final = (
    "Your answer was not posted.\n{found}\n{how}, push, and answer again. Do not weaken the check. "
    "If you cannot mend it, say why without a new commit; a person is then asked."
)


class Checking(Struct, frozen=True, kw_only=True):
    """What the reviews of one attempt share. `answer` is the person's that has woken the turn."""

    host: Host
    bases: Bases
    turn: Turn
    spec: WorkspaceSpec
    retries: int
    trials: Trials
    requests: MergeRequests
    answer: Answer | None

    def items(self, log: ConversationLog) -> Items:
        return Items(self.host.state_logs, self.turn, outsider=not log.state.insiders)


class Review:
    """The node's look at one answer."""

    def __init__(self, of: Checking, log: ConversationLog, tips: Tips, unpushed: str) -> None:
        self._of = of
        self._turn = of.turn
        self._spec = of.spec
        self._log = log
        self._tips = tips
        self._unpushed = unpushed
        self._items = of.items(log)
        self._progress = Progress.of(log)
        self._approved = of.answer.asked.commit if of.answer and of.answer.is_yes else ""
        base = of.bases[of.spec.repo, tips.base_name]
        self._judge = Judge(
            of.trials, of.spec, base, self._record_step, is_approved=self._is_approved
        )

    @property
    def _is_approved(self) -> bool:
        return bool(self._approved) and self._tips.head == self._approved

    @property
    def _is_offered(self) -> bool:
        """Whether the work is meant for the base. Outside the tracker, each answer says that."""
        item = self._turn.work_item
        needs_claim = item is not None and item.backend == TRACKER
        return self._spec.merges and (bool(self._progress.claims) or not needs_claim)

    @property
    def _keys(self) -> tuple[str, ...]:
        return tuple(sorted({*self._progress.claims, item_of(self._turn)} - {""}))

    async def run(self) -> str:
        """Return what goes back to the agent, or ''."""
        progress = self._progress
        if not self._is_due():
            return ""
        repository = await self._of.trials.repository()
        # A forge may delete a branch once it is merged, by the node or by a person.
        known = progress.found.head if progress.found else self._approved
        if known and not self._tips.head and await repository.has(known):
            refs = {**self._tips.refs, f"refs/heads/{self._tips.branch}": known}
            self._tips = structs.replace(self._tips, refs=refs)
        branch = await self._branch()
        work = await work_on(branch, self._turn.seat.handle, repository)
        await self._save(work)  # now, because a merged branch no longer shows its diff
        await self._take_over_request()
        earlier = progress.found
        found = progress.found = await self._find(branch)
        await self._log.stage(progress.row())
        can_mend = found.reason in ("check", "conflict") and found is not earlier
        if can_mend and progress.sent_back < self._of.retries:
            progress.sent_back += 1
            await self._log.stage(progress.row())
            merge = f"Run `git merge origin/{self._tips.base_name}`"
            how = f"{merge}, resolve the conflict" if found.reason == "conflict" else "Mend it"
            return BACK.format(found=fenced(f"{found.text}\n{found.output}".strip()), how=how)
        await self._log.flush()
        await self._conclude(found, branch, work)
        return ""

    def _is_due(self) -> bool:
        progress = self._progress
        answer = self._of.answer
        if progress.claims or progress.found or (answer and (answer.is_yes or answer.sends_back)):
            return True
        return self._tips.head not in ("", progress.judged)

    async def _branch(self) -> Branch:
        tips = self._tips
        clone = (await self._of.trials.repository()).clone
        files = await changes_between(clone.path, tips.base, tips.head)
        return Branch(
            name=tips.branch, head=tips.head, base=tips.base, files=files, unpushed=self._unpushed
        )

    async def _take_over_request(self) -> None:
        """A new commit voids a waiting merge, and is offered for the same items."""
        for _, asked in self._of.requests.waiting(self._tips.branch):
            self._progress.claims = dict.fromkeys(asked.items, "review") | self._progress.claims
            await self._log.write(self._progress.row())
        await self._of.requests.withdraw(self._tips.branch, but=self._tips.head)

    # -- the verdict --------------------------------------------------------------------

    async def _find(self, branch: Branch) -> Finding:
        tips = self._tips
        earlier = self._progress.found
        if earlier is not None and earlier.head == tips.head:
            if earlier.verdict == "merged" or earlier.reason not in ("", "unpushed"):
                return earlier  # the agent has given up, or the turn is run again
            if earlier.verdict == "passed" and (done := await self._judge.if_merged(earlier, tips)):
                return done
        if self._unpushed and not self._is_approved and (self._progress.claims or self._is_offered):
            text = f"{CHECK_FAILED}: the checkout has work that is not pushed ({self._unpushed})."
            return Finding(verdict="failed", head=tips.head, text=text, reason="unpushed")
        if self._is_approved:
            by_hand = Finding(verdict="passed", head=self._approved, text="")
            if not branch.files and (done := await self._judge.if_merged(by_hand, tips)):
                return done
        if not branch.files:
            return unchanged(tips)
        await self._note_doubts()
        if self._is_offered and (self._is_approved or self._is_automatic()):
            found = await self._judge.check_and_land(tips, await self._message(), self._obstacle)
            if found.verdict == "unchanged" and self._is_approved:  # as after a squash by hand
                text = f"Merged elsewhere: {tips.base_name} has all changes of {tips.head[:7]}."
                return Finding(verdict="merged", head=tips.head, text=text)
            return found
        found = await self._judge.check(tips)
        if found.verdict != "passed" or not self._spec.merges:
            return found
        if not self._is_offered:
            return found.held_by("Not merged: the agent has not set its item to review or done.")
        return found.held_by(self._progress.needs_person) if self._spec.merge == "auto" else found

    async def _note_doubts(self) -> None:
        """They stay with the branch, so that a later turn does not land what this one may not."""
        repository = await self._of.trials.repository()
        if not self._log.state.insiders:
            self._progress.needs_person = "An outsider woke the agent, so a person decides."
        for blocker in state_of(self._turn).blockers:
            head = blocker.tip_in(self._tips.refs)[1]
            is_included = head and await repository.contains(self._tips.head, head)
            if is_included and not await repository.contains(self._tips.base, head):
                why = f"It contains the unmerged work of {blocker.key}, so a person decides."
                self._progress.needs_person = why

    def _is_automatic(self) -> bool:
        wants_review = "review" in self._progress.claims.values()
        return self._spec.merge == "auto" and not wants_review and not self._progress.needs_person

    async def _message(self) -> str:
        items = filter(None, [await self._items.own(key) for key in self._progress.claims])
        subject = "; ".join(f"{one.key}: {one.title}" for one in items) or self._tips.branch
        lines = [f"Branch: {self._tips.branch}", f"Check: {named(self._spec.check).strip('`')}"]
        if self._is_approved and self._of.answer is not None:
            lines.append(f"Approved-by: {self._of.answer.verdict.by}")
        return "\n".join([f"Merge {subject}", "", *lines])

    async def _obstacle(self, passed: Finding, changes: Mapping[str, str]) -> str:
        now = self._of.host.company().workspaces.get(self._turn.seat.handle)
        if now is None or (now.check, now.merge) != (self._spec.check, self._spec.merge):
            return "Not merged: the seat's `workspace` was changed during the check."
        self._progress.found = passed
        await self._log.write(self._progress.row())  # fenced, so a former owner lands nothing
        await confirm(self._turn)
        lost = await self._lost()
        return f"Not merged: {listed(lost)} was closed or reassigned." if lost else ""

    async def _lost(self) -> list[str]:
        return [key for key in self._progress.claims if await self._items.own(key) is None]

    async def _record_step(self, ran: Ran) -> None:
        for row in call_rows(CHECK, self._spec.check, ran.output, failed=bool(ran.failure)):
            await self._log.stage(stored(row))

    # -- what follows from it -----------------------------------------------------------

    async def _conclude(self, found: Finding, branch: Branch, work: Work) -> None:
        await self._save(structs.replace(work, check=found, sent_back=self._progress.sent_back))
        if found.verdict == "failed":
            await self._ask_for_help(found)
        else:
            await self._apply_claims(found)
        if found.verdict != "passed":
            await self._of.requests.withdraw(branch.name)
        elif self._is_offered and not await self._lost():
            await self._ask_to_merge(found, branch, work.start)
        await self._publish(found)
        state = state_of(self._turn)
        waiting = self._of.requests.waiting(branch.name)
        how = [f"To merge it: crewlet approve {argument(run.run_id)}" for run, _ in waiting]
        state.work = "\n".join(filter(None, [found.text, state.work, *how]))

    async def _save(self, work: Work) -> None:
        for key in self._keys:
            await save_work(self._of.host.store, key, work)

    async def _apply_claims(self, found: Finding) -> None:
        merging = "done" if found.verdict == "merged" else "review"
        settled = f"No answer is needed now.\n{code_block(found.text)}"
        for key, claimed in self._progress.claims.items():
            await self._items.close_question(key, settled)
            await self._items.set_state(key, merging if self._spec.merges else claimed)

    async def _ask_to_merge(self, found: Finding, branch: Branch, start: str) -> None:
        progress = self._progress
        if progress.asked == found.head:
            return
        progress.needs_person = "A person was asked about this branch before, and decides again."
        await self._log.write(progress.row())
        asked = Publication(
            branch=branch.name,
            start=start,
            commit=found.head,
            files=(),
            base=self._tips.base_name,
            check=found.text,
            items=tuple(sorted(progress.claims)),
            earlier=progress.requests,
        )
        await self._of.requests.ask(asked.with_files(branch.files))
        progress.asked = found.head
        progress.requests += 1
        await self._log.write(progress.row())

    async def _ask_for_help(self, found: Finding) -> None:
        handle = self._turn.seat.handle
        person = next(iter(self._of.host.company().approvers_of(handle)), None)
        output = found.output
        if len(output) > QUESTION_CHARS:
            output = f"[cut; `crewlet work show` has more]\n{output[-QUESTION_CHARS:]}"
        facts = code_block(f"{found.text}\n\n{output}".strip())
        text = f"The work did not pass its check. What should {handle} do?\n{facts}"
        start = self._log.state.start
        assert start is not None
        for key in self._keys:
            op_id = derived_op_id(start.at, f"{self._step} {key}", step=CHECK)
            await self._items.ask(key, person, text, op_id)

    async def _publish(self, found: Finding) -> None:
        turn = self._turn
        host = self._of.host
        body = WorkChecked(
            agent_role=turn.seat.handle,
            turn_id=turn.turn_id,
            conversation_key=turn.conversation.conversation_identity,
            verdict=found.verdict,
            commit=found.merge or found.head,
            items=self._keys,
            sent_back=self._progress.sent_back,
            head=found.head,
            reason=found.reason,
            text=found.text,
        )
        id = derived_id(self._step, found.verdict, found.head)
        trace = Trace.joined(turn.traceparent)
        event = Event.new(body.TYPE, id=id, at=host.clock.now(), trace=trace, body=body)
        await host.queue.record(event)

    @property
    def _step(self) -> str:
        """Equal in all attempts of this turn. A turn that an answer resumes has another."""
        return f"{self._log.id}:{self._log.start}"
