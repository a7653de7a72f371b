"""Gives the verdict on a branch, merged into its current base: passed, failed or unchanged."""

from collections.abc import Awaitable, Callable
from typing import Final

from msgspec import structs

from crewlet.agents.workspaces.checkout import Conflicts
from crewlet.common.wording import CHECK_FAILED
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.landing.checks.git.runner import CheckRun, CheckRunner, Tips, quoted_command
from crewlet.features.landing.checks.judging.findings import Candidate, with_findings
from crewlet.features.landing.checks.judging.lost_corrections import GitTooOld, restored_by
from crewlet.features.landing.checks.machine.verdict import CheckResult, one_line
from crewlet.features.landing.checks.storage.landings import UndoneMerge
from crewlet.turns.contract.branch import listed, shown

OLD_GIT: Final = (
    "The base has changed the same files, and only git 2.39 or later can tell whether the merge "
    "loses a correction, so a person decides."
)


class Judge:
    """Checks a branch. Methods raise as those of `CheckRunner`.

    `on_ran` is called with each run of the check on the branch. With `is_approved`, a person has
    approved, so no reason to ask one is looked for. `start` is the base's commit at which the work
    began. `undone` are merges that the work must not bring back unseen.
    """

    def __init__(
        self,
        runner: CheckRunner,
        spec: WorkspaceSpec,
        on_ran: Callable[[CheckRun], Awaitable[None]],
        *,
        is_approved: bool = False,
        start: str = "",
        undone: tuple[UndoneMerge, ...] = (),
    ) -> None:
        self._runner = runner
        self._spec = spec
        self._start = start
        self._undone = undone
        self._on_ran = on_ran
        self._is_approved = is_approved

    async def check(self, tips: Tips, message: str = "") -> CheckResult:
        """Merge the head into the base in a fresh checkout, run the check, and return the verdict.

        `message` is that of the merge commit.
        """
        head = tips.head
        base = f"{tips.base_name} at {tips.base[:7]}" if tips.base else "no base"
        async with self._runner.checkout(tips) as checkout:
            try:
                commit = await checkout.merge(head, message or f"Merge {tips.branch}")
            except Conflicts as error:
                where = listed([shown(path) for path in error.paths]) or one_line(str(error), 300)
                text = f"{CHECK_FAILED}: {head[:7]} has a conflict with {base}: {where}."
                return CheckResult(verdict="failed", head=head, text=text, reason="conflict")
            old_git_doubt = ""
            try:
                repository = await self._runner.repository()
                # Git can bring back, without a conflict, text that the branch has removed again.
                if restored := await restored_by(repository, tips.base, head, commit):
                    return _failure_for_restored_text(head, base, restored)
            except GitTooOld:
                old_git_doubt = OLD_GIT
            changes = await self._changes(tips.base, commit)
            if not changes:
                return unchanged(tips)
            if files_with_markers := await checkout.markers(tips.base):
                return _failure_for_conflict_markers(head, files_with_markers)
            ran = await self._runner.run(checkout, tips)
        await self._on_ran(ran)
        tested_on = f"on {head[:7]} with {base}"
        # A sentence for each submodule that the checkout could not update, or ''.
        submodule_notes = one_line(" ".join(checkout.unfilled.values()), 600)
        if ran.failure:
            return (await self._failed(tips, ran, tested_on)).with_sentence(submodule_notes)
        result = passed_by(
            ran, head, f"{quoted_command(self._spec.check)} {tested_on}"
        ).with_sentence(submodule_notes)
        if self._spec.merges and not self._is_approved:
            # Look for reasons why a person must approve the change, although it has passed.
            work = Candidate(tips, commit, changes, self._start, self._undone)
            result = await with_findings(result, self._runner, work)
        return structs.replace(
            result.with_sentence(old_git_doubt), tested=commit, doubt=result.doubt or old_git_doubt
        )

    async def _failed(self, tips: Tips, ran: CheckRun, tested_on: str) -> CheckResult:
        """Return the failure, after a run on the base alone has shown if the work is to blame."""
        text = f"{CHECK_FAILED}: {ran.failure} {tested_on}."
        result = CheckResult(verdict="failed", head=tips.head, text=text, output=ran.output)
        result = structs.replace(result, timed_out=ran.timed_out, in_setup=ran.in_setup)
        # A base that has passed before may fail now, as when a service or a registry is down.
        if tips.base and (await self._runner.run_on_base(tips)).failure:
            base_fails_too = f"The check fails on {tips.base_name} without this work too."
            return structs.replace(result.with_sentence(base_fails_too), reason="base")
        return structs.replace(result, reason="check")

    async def _changes(self, base: str, commit: str) -> dict[str, str]:
        """Return git's status letter, such as A or M, for each path that the commit changes."""
        repository = await self._runner.repository()
        start = base or await repository.fork_point(base, commit)
        options = ("-r", "-z", "--name-status", "--ignore-submodules=none")
        words = (await repository.git("diff-tree", *options, start, commit)).split("\0")
        return dict(zip(words[1::2], words[::2], strict=False))


def passed_by(ran: CheckRun, head: str, what: str) -> CheckResult:
    """Return the verdict for a run that has not failed. `what` names the check and the commits."""
    text = f"Check passed: {what}."
    if ran.skipped:
        text = f"Not checked: {what} ran nothing, because {ran.skipped}."
    return CheckResult(
        verdict="passed", head=head, text=text, output=ran.output, skipped=bool(ran.skipped)
    )


def _failure_for_restored_text(head: str, base: str, paths: set[str]) -> CheckResult:
    """Return the failure for a merge that would silently undo the branch's own corrections."""
    where = listed([shown(path) for path in sorted(paths)])
    text = (
        f"{CHECK_FAILED}: {head[:7]} has a conflict with {base}, which has a copy of its earlier "
        f"commits. The merge would restore what the branch has taken back in {where}."
    )
    advice = "Git reports no conflict. After the merge, make your correction again in those files."
    return CheckResult(verdict="failed", head=head, text=text, output=advice, reason="conflict")


def _failure_for_conflict_markers(head: str, paths: list[str]) -> CheckResult:
    """Return the failure for a commit that adds conflict markers to these files."""
    where = listed([shown(path) for path in paths])
    text = f"{CHECK_FAILED}: {head[:7]} adds the markers of a conflict to {where}."
    advice = (
        "Resolve each conflict, and remove its lines <<<<<<<, ======= and >>>>>>>. "
        "A file that must have such lines needs `conflict-marker-size=32` in .gitattributes."
    )
    return CheckResult(verdict="failed", head=head, text=text, output=advice, reason="check")


def unchanged(tips: Tips) -> CheckResult:
    text = f"Nothing to check: no change to {tips.base_name or 'the repository'}."
    return CheckResult(verdict="unchanged", head=tips.head, text=text)
