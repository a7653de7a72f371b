"""Checks a branch on the current base, and pushes its merge if the rules approve it.

A turn does this after the agent's answer. Outside turns, background/lander.py does.
`Merger.attempt` is the entry. What people have decided is read after the check and just before the
push, because a check may take long.

A `Landing` is the stored state of one branch on its way to a merge. This module collects facts and
applies them to that state as `inputs`. The rules in machine/ then decide the next state.
"""

import hashlib
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from msgspec.structs import replace

from actors.failpoints import reached
from crewlet.agents.job import Job
from crewlet.agents.workspaces.branch import changes_between
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import SAID_CHARS, GitFailed, git
from crewlet.agents.workspaces.service import origin_of
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.git.own_work import replay_if_needed
from crewlet.features.landing.checks.git.pushing import land
from crewlet.features.landing.checks.git.refusals import refusal_of
from crewlet.features.landing.checks.git.repositories import canonical_url, is_same_repo
from crewlet.features.landing.checks.git.runner import CheckRun, CheckRunner, Tips, quoted_command
from crewlet.features.landing.checks.git.same_change import is_among
from crewlet.features.landing.checks.git.work import work_on
from crewlet.features.landing.checks.judging.judge import Judge
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.lineage.reader import consent_from
from crewlet.features.landing.checks.machine import inputs, retries, sentences
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.transitions import refused_commits
from crewlet.features.landing.checks.machine.verdict import CheckResult, one_line
from crewlet.features.landing.checks.merging.controller import Apply, LandingController
from crewlet.features.landing.checks.merging.moves import moves_of
from crewlet.features.landing.checks.people.holds import HoldFinder
from crewlet.features.landing.checks.storage.landings import UndoneMerge
from crewlet.features.work.tracker.lookup import read_item
from crewlet.turns.contract.branch import Branch

MAX_TRIES: Final = 3
"""How often a merge is checked and tried if the base keeps moving. Then a person is asked."""

MAX_UNDONE: Final = 200
"""The most undone merges that a branch is compared with, to find work that brings one back."""


async def _ignore(*_: object) -> None:
    pass


class Merger:
    """Checks and merges the branch of one landing.

    `report` is called with a phrase for the current activity, and `on_ran` after each run of the
    check's command. `confirm` is called before a verdict is stored, and raises if the turn was
    stopped. Methods raise as those of `LandingController` and `CheckRunner`.
    """

    def __init__(
        self,
        controller: LandingController,
        job: Job,
        landing: Landing,
        *,
        in_turn: bool,
        report: Callable[[str], None],
        on_ran: Callable[[CheckRun], Awaitable[None]] = _ignore,
        confirm: Callable[[], Awaitable[None]] = _ignore,
    ) -> None:
        self.landing = landing
        self._controller = controller
        self._host = controller.host
        self._job = job
        self._in_turn = in_turn
        self._report = report
        self._on_ran = on_ran
        self._confirm = confirm
        self._runner = CheckRunner(job, job.spec)
        self._tested = ""  # the merge commit on which this object has last run the check
        self._is_deleted = False  # the branch was missing at the last fetch

    @property
    def runner(self) -> CheckRunner:
        """The runner of checks for the seat's current `workspace`, which may change at any time.

        Raises Stale if that no longer has this repository or a check.
        """
        spec = self._job.spec
        if not is_same_repo(self._host, spec.repo, self.landing.repo) or not spec.check:
            raise inputs.Stale("the seat's `workspace` was changed")
        if spec != self._runner.spec:
            self._runner = CheckRunner(self._job, spec)
        return self._runner

    @property
    def _has_direct_approval(self) -> bool:
        """Whether a person has approved by a command or a comment, so findings do not matter.

        An approving review does not count here. It can be dismissed, and `auto` then needs the
        findings.
        """
        return self.landing.approval is not None and self.landing.approval.review is None

    async def apply(self, given: inputs.Input) -> None:
        self.landing = await self._controller.apply(self.landing, given)

    async def fetch(self, base: str) -> Tips:
        """Fetch the branch and `base` (if empty, the `workspace`'s), and return their commits."""
        tips = await self.runner.fetch(self.landing.branch, base)
        # A forge may delete a branch once it is merged, by the node or by a person.
        self._is_deleted = bool(self.landing.head) and not tips.head
        if self._is_deleted and await (await self.runner.repository()).has(self.landing.head):
            return self._at_head(tips)
        return tips

    async def work_at(self, tips: Tips, unpushed: str = "") -> Work:
        """Return what the branch has at `tips`. `unpushed` describes edits only in its checkout."""
        repository = await self.runner.repository()
        files = await changes_between(repository.clone.path, tips.base, tips.head)
        branch = Branch(
            name=tips.branch, head=tips.head, base=tips.base, files=files, unpushed=unpushed
        )
        return await work_on(branch, self.landing.seat, repository)

    async def attempt(self, tips: Tips, earlier: CheckResult | None) -> CheckResult:
        """Check the head, and merge it if the rules allow. Return the verdict.

        Each verdict but a failure is stored in the landing. The caller stores a failure, because it
        decides who must fix it. `earlier` is the last verdict, which is reused if it still holds.
        """
        # Check before joining the base's queue, so that a check that hangs blocks no other branch.
        # Work that is approved already joins at once, unless this is a turn. `_land` checks it.
        joins_at_once = self.landing.state == "approved" and not self._in_turn
        if not joins_at_once:
            result = await self.check(tips, earlier)
            async with self._controller.locked(self.landing) as apply:
                result = await self._apply_result(result, apply)
            if not self._may_land(result):
                return result
        base = self._controller.bases[canonical_url(self._host, self.landing.repo), tips.base_name]
        if base.holder:  # the name of another branch that is being merged into this base
            self._report(f"waits for the merge of {base.holder} into {tips.base_name}")
        async with base.held(
            self.landing.branch, self.landing.check.seconds if self.landing.check else 0.0
        ):
            return await self._land()

    async def check(self, tips: Tips, earlier: CheckResult | None) -> CheckResult:
        """Return the verdict on the tips. An `earlier` pass is reused while it holds.

        The branch may first be rewritten, so that it has only the seat's own work
        (git/own_work.py).
        """
        tips = self._at_head(tips)  # the node may have rebased the head since the fetch
        settings = settings_of(self.runner.spec)
        now = self._host.clock.now()
        is_valid = earlier and retries.is_pass_still_valid(
            earlier, tips.head, tips.base, settings, now
        )
        # A check after an approval (`under_yes`) does not look for reasons to ask a person. If that
        # approval is void now, check again.
        is_valid = is_valid and earlier and (self._has_direct_approval or not earlier.under_yes)
        if earlier and is_valid and await self._has_tested_commit(earlier):
            return earlier.with_obstacle("")
        if merged := await self._verdict_if_merged(tips):
            return merged
        own_work = await replay_if_needed(
            self.runner, tips, self.landing, self._controller.check_fence
        )
        if own_work.tips.head != tips.head:
            work = await self.work_at(own_work.tips, self.landing.work.unpushed)
            starts = (*self.landing.starts, tips.base)
            await self.apply(inputs.Replayed(tips.head, work, starts, own_work.why_needs_person))
        if own_work.verdict is not None:
            return replace(own_work.verdict.with_sentence(own_work.note), base=tips.base, at=now)
        result = (await self._run_check(own_work.tips, earlier)).with_sentence(own_work.note)
        if result.verdict != "passed" or result.under_yes:
            return result
        return replace(
            result.with_sentence(own_work.finding), doubt=result.doubt or own_work.finding
        )

    async def _run_check(self, tips: Tips, earlier: CheckResult | None) -> CheckResult:
        """Have the `Judge` check the tips, and add the base, the settings and the time taken."""
        runner = self.runner
        settings = settings_of(runner.spec)
        now = self._host.clock.now()
        self._report(f"runs the check {quoted_command(runner.spec.check)}")
        start = next(filter(None, self.landing.starts), "")
        is_approved = self._has_direct_approval
        judge = Judge(
            runner,
            runner.spec,
            self._on_ran,
            is_approved=is_approved,
            start=start,
            undone=() if is_approved or not runner.spec.merges else await self._undone_elsewhere(),
        )
        result = await judge.check(tips, await self._message())
        self._tested = result.tested
        end = self._host.clock.now()
        seconds = (end - now).total_seconds()
        result = replace(result, base=tips.base, settings=settings, at=end, seconds=seconds)
        result = replace(result, under_yes=is_approved)
        if result.verdict == "unchanged" and is_approved:  # as after a squash by hand
            return replace(result, verdict="merged", text=sentences.merged_elsewhere(self.landing))
        return (
            result.with_sentence("It needed two tries.") if _is_flaky(result, earlier) else result
        )

    async def _undone_elsewhere(self) -> tuple[UndoneMerge, ...]:
        """Return the latest undone merges of other items in this repository.

        Those of the landing's own items are left out, because such an undo counts as a refusal.
        """
        own_ids = {item.id for item in self.landing.items}
        others = (one for one in await self._controller.store.undone() if one.id not in own_ids)
        here = [one for one in others if is_same_repo(self._host, one.repo, self.landing.repo)]
        return tuple(here[:MAX_UNDONE])

    async def _has_tested_commit(self, passed: CheckResult) -> bool:
        """Whether this node's clone has the tested commit, which another node may have made."""
        if passed.tested == self._tested:
            return True
        return await (await self.runner.repository()).has(passed.tested)

    async def _apply_result(self, result: CheckResult, apply: Apply) -> CheckResult:
        """Store a verdict, together with all that people have decided until now, and return it.

        After a pass, the rules then say whether the landing is approved. A failure is not stored
        here.
        """
        if result.verdict == "failed":
            return result
        if result.verdict == "merged":
            self.landing = await apply(inputs.Merged(result, self._in_turn))
            return result
        await self._confirm()
        spec = self.runner.spec
        holds = HoldFinder(self._host, self.landing.seat, exact=True)
        refused = self.landing.refused
        is_refused = await self._is_refused_change(result, refused)
        if result.verdict == "unchanged":
            goals = await holds.finished_goals(self.landing)
            self.landing = await apply(inputs.Unchanged(result, spec.merge, goals))
            return result
        await holds.reads.read_items(self.landing)
        if lost := await holds.lost_items(self.landing):
            self.landing = await apply(inputs.Withdrawn(lost))
        why_needs_person = await self._why_needs_person(holds) if spec.merges else ""
        hold = await holds.first_hold(self.landing) if spec.merges else None
        landing = self._controller.landings.get(self.landing.id, self.landing)
        consent = await consent_from(holds.reads, landing) if spec.merges else Consent()
        # `consent` may have refusals that the landing has not stored yet.
        newly_refused = [one for one in refused_commits(landing, consent) if one not in refused]
        is_refused = is_refused or await self._is_refused_change(result, newly_refused)
        is_paused = consent.mode(spec.merge) == "auto" and await self._host.is_paused(landing.seat)
        # Items whose state was changed without the agent knowing of it at its last answer.
        for move in await moves_of(holds.reads, self.landing):
            self.landing = await apply(inputs.MovedBack(move))
        passed = inputs.Passed(
            result,
            spec.merge,
            self._in_turn,
            hold,
            has_forge=bool(spec.forge),
            reviewer=spec.reviewer,
            is_paused=is_paused,
            why_needs_person=why_needs_person,
            consent=consent,
            is_deleted=self._is_deleted and spec.merges,
            is_refused=is_refused,
        )
        self.landing = await apply(passed)
        return self.landing.check or result

    async def _is_refused_change(self, result: CheckResult, refused: Sequence[str]) -> bool:
        """Whether passed work makes the same change as one of these commits."""
        if not refused or result.verdict != "passed":
            return False
        if result.head in refused:
            return True
        return await is_among(await self.runner.repository(), result.base, result.head, refused)

    async def _why_needs_person(self, holds: HoldFinder) -> str:
        return (
            sentences.BRANCH_DELETED
            if self._is_deleted
            else await holds.why_needs_person(self.landing)
        )

    def _may_land(self, result: CheckResult) -> bool:
        """Whether the work is approved, and it falls to this caller (turn or lander) to push it."""
        is_mine = self.landing.in_turn == self._in_turn
        return result.verdict == "passed" and self.landing.state == "approved" and is_mine

    async def _land(self) -> CheckResult:
        """As the first in the base's queue, push the merge. If the base moves, check again."""
        refusal = f"Not merged: {self.landing.base} moved during each of {MAX_TRIES} checks."
        tips = await self.on_current_base()
        for _ in range(MAX_TRIES):
            earlier = self.landing.check
            result = await self.check(tips, earlier)
            has_run_again = earlier is None or result.at != earlier.at
            if has_run_again:
                # A person may have deleted the branch meanwhile.
                await self.fetch(self.landing.base)
            forge = ReadCache(self._host, exact=False).forge  # a goal may come from an issue
            if forge and (why := await forge.read_again(self.landing)):
                refusal = f"Not merged: the node cannot read an issue that the work is for: {why}"
                break
            try:
                async with self._controller.locked(self.landing) as apply:
                    result = await self._apply_result(result, apply)
                    if not self._may_land(result):
                        return result
                    if result.settings == settings_of(self.runner.spec):
                        return await self._apply_result(await self._push(result, tips), apply)
            except GitFailed as error:
                tips = await self.on_current_base()
                # The push may have worked, and only its reply been lost.
                if merged := await self._verdict_if_merged(tips):
                    await self.apply(inputs.Merged(merged, self._in_turn))
                    return merged
                # The base has not moved, so the repository has refused for another reason.
                if tips.base == result.base:
                    url = (await self.runner.repository()).url
                    refusal = refusal_of(error, url, tips.branch)
                    break
        await self.apply(inputs.PushRefused(self.landing.head, refusal))
        return self.landing.check or result

    async def _push(self, passed: CheckResult, tips: Tips) -> CheckResult:
        """Push the tested merge to the base, and return the verdict `merged`. Raises GitFailed."""
        commit = await self._with_approval(passed) if self.landing.approved_by else passed.tested
        base = self._controller.bases[canonical_url(self._host, self.landing.repo), tips.base_name]
        async with base.pushing:
            await self._controller.check_fence()
            reached("before_merge_pushed")
            notice = await land(await self.runner.repository(), tips, commit)
            reached("after_merge_pushed")
        server_message = notice and f"The repository said: {one_line(notice, SAID_CHARS)}"
        return passed.merged(tips.base_name, commit).with_sentence(server_message)

    async def _with_approval(self, passed: CheckResult) -> str:
        """Return a copy of the tested merge commit whose message names the approver."""
        repository = await self.runner.repository()
        author = origin_of(self._job.seat, repository.url, self.landing.branch)
        facts = {"NAME": author.name, "EMAIL": author.email}
        env = {f"GIT_{who}_{key}": facts[key] for who in ("AUTHOR", "COMMITTER") for key in facts}
        parents = [word for one in (passed.base, passed.head) if one for word in ("-p", one)]
        content = ("-m", await self._message(), f"{passed.tested}^{{tree}}")
        return await git(repository.clone.path, "commit-tree", *parents, *content, env=env)

    async def _verdict_if_merged(self, tips: Tips) -> CheckResult | None:
        """Return the verdict `merged` if the base already has the passed work, or else None.

        That happens if a crash came between the push of the merge and its record.
        """
        landing = self.landing
        if (
            landing.state not in ("held", "reviewing", "waiting", "declined", "approved")
            or landing.check is None
        ):
            return None
        repository = await self.runner.repository()
        if not await repository.contains(tips.base, landing.head):
            return None
        return landing.check.merged(
            tips.base_name, await repository.merge_of(tips.base, landing.head)
        )

    async def on_current_base(self) -> Tips:
        """Fetch again, and return the base's latest commit together with the landing's head."""
        return self._at_head(await self.fetch(self.landing.base))

    def _at_head(self, tips: Tips) -> Tips:
        """Return `tips` with the branch at the landing's head.

        A commit that someone has pushed since was neither claimed nor shown, and must not be
        merged.
        """
        return replace(tips, refs={**tips.refs, HEADS + tips.branch: self.landing.head})

    async def _message(self) -> str:
        """Return the message for the merge commit."""
        landing = self.landing
        if self.runner.spec.forge:  # this merge only updates the branch; commit linters skip it
            return f"Merge {landing.base} into {landing.branch}"
        keys = landing.claimed_states or landing.keys
        items = [await read_item(self._host.state_logs, key, stale=True) for key in keys]
        subject = "; ".join(f"{one.key}: {one.title}" for one in items if one) or landing.branch
        lines = [
            f"Branch: {landing.branch}",
            f"Check: {quoted_command(self.runner.spec.check).strip('`')}",
        ]
        if landing.approved_by:
            lines.append(f"Approved-by: {landing.approved_by}")
        return "\n".join([f"Merge {subject}", "", *lines])


def settings_of(spec: WorkspaceSpec) -> str:
    """Return a digest of the `workspace`. A pass counts only while that stays the same."""
    return hashlib.sha256(repr(spec).encode(errors="replace")).hexdigest()[:16]


def _is_flaky(result: CheckResult, earlier: CheckResult | None) -> bool:
    """Whether a check has passed after it failed, with no change that would explain it."""
    if earlier is None or result.verdict != "passed" or earlier.reason not in ("check", "base"):
        return False
    was_base_fixed = earlier.reason == "base" and earlier.base != result.base
    return (earlier.head, earlier.settings) == (result.head, result.settings) and not was_base_fixed
