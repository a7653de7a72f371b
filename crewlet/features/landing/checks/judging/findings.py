"""Looks for findings: signs that a passed check proves too little, so that a person must decide.

There is no finding, and the work may merge by itself, if it:

- passes the tests as the base has them, and not only its own version of them;
- neither turns tests off nor shortens them;
- changes no protected file, such as one that says how the tests are run;
- undoes nothing that the base has gained meanwhile;
- brings back no work that a person has undone;
- has no file in its commits that its diff lacks.
"""

import asyncio
import json
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec import Struct, structs

from crewlet.common.wording import counted
from crewlet.company.projects.patterns import patterns_of
from crewlet.company.sections.workspace import WorkspaceSpec, is_test
from crewlet.features.landing.checks.git.listing import Listing, commit_restoring, texts_of
from crewlet.features.landing.checks.git.runner import CheckRun, CheckRunner, Tips
from crewlet.features.landing.checks.judging.history import unseen_files
from crewlet.features.landing.checks.judging.node_files import changed_node_files
from crewlet.features.landing.checks.judging.protect import protected
from crewlet.features.landing.checks.judging.quotes import quotes_of
from crewlet.features.landing.checks.judging.scripts import has_commands
from crewlet.features.landing.checks.judging.undoing import Undone, brought_back, undone_by
from crewlet.features.landing.checks.judging.weakening import CONTEXT_LINES, weakening_of
from crewlet.features.landing.checks.machine.verdict import CheckResult, one_line
from crewlet.features.landing.checks.storage.landings import UndoneMerge
from crewlet.turns.contract.branch import listed, shown

MAX_NAMED_COMMITS: Final = 3
MAX_TEST_FILES: Final = 1000
"""With more changed test files, a person decides. Their names must fit on a command line."""


class Candidate(Struct, frozen=True):
    """The work to be judged, as it would be after its merge.

    - `tips` has the latest commits of the branch and of its base, and `commit` is their merge.
    - `changes` has git's status letter for each changed path, such as `M` or `D`.
    - `start` is the base's commit at which the work began.
    - `undone` are the merges of other items that were undone.
    """

    tips: Tips
    commit: str
    changes: Mapping[str, str]
    start: str = ""
    undone: tuple[UndoneMerge, ...] = ()


async def with_findings(passed: CheckResult, runner: CheckRunner, work: Candidate) -> CheckResult:
    """Return the result `passed`, with a sentence on any findings in its `doubt`.

    This may run the check again. Raises as the methods of `CheckRunner` do.
    """
    base = await runner.listing(work.tips.base)
    protected_paths = await _protected_changes(runner, work, base)
    patterns = runner.spec.tests or ()
    tests = [path for path in work.changes if is_test(path, patterns)]
    reasons = ["was not tested"] if passed.skipped else []
    reasons += await _undone_commits(runner, work)
    reasons += await _restored_undone_work(runner, work)
    reasons += await _files_only_in_history(runner, work)
    if protected_paths:
        reasons.append(f"changes {listed([shown(path) for path in protected_paths])}")
    if tests and work.tips.base:
        reasons += await _weakenings(runner, work, tests)
    if tests and not passed.skipped and any(is_test(path, patterns) for path in base):
        ran = await _run_old_tests(runner, work, base, tests)
        if ran.failure or ran.skipped:
            reasons.append(f"does not pass the tests as {work.tips.base_name} has them")
            passed = structs.replace(passed, output=f"With the old tests:\n{ran.output}")
    if not reasons:
        return passed
    advice = _advice(runner.spec, protected_paths, base)
    findings = f"It {' and '.join(reasons)}, so a person decides.{advice}"
    quotes = await quotes_of(
        await runner.repository(), work.tips.base, work.commit, protected_paths
    )
    return structs.replace(passed.with_sentence(findings), doubt=findings, quotes=quotes)


async def _undone_commits(runner: CheckRunner, work: Candidate) -> list[str]:
    """Return a phrase that names the base's commits which the work undoes, or an empty list."""
    undone = await undone_by(await runner.repository(), work.start, work.tips.base, work.commit)
    return [f"undoes {listed([*map(_named, undone)], MAX_NAMED_COMMITS)}"] if undone else []


async def _restored_undone_work(runner: CheckRunner, work: Candidate) -> list[str]:
    """Return a phrase that names the items whose undone work would come back, or an empty list."""
    found = {}
    for one in work.undone if work.tips.base else ():
        repository = await runner.repository()
        if paths := await brought_back(
            repository, one.change, work.tips.base, work.commit, work.changes
        ):
            found[one.key] = f"{one.key} in {listed([shown(path) for path in sorted(paths)])}"
    items = listed([*found.values()], MAX_NAMED_COMMITS)
    return [f"may bring back the undone work of {items}"] if found else []


async def _files_only_in_history(runner: CheckRunner, work: Candidate) -> list[str]:
    """Return a phrase that names the files which only the base's history would get."""
    repository, tips = await runner.repository(), work.tips
    paths = await unseen_files(repository, tips.base, tips.head, work.commit, work.changes)
    files = listed([shown(path) for path in paths])
    return [f"would put {files} into the history without showing it in the diff"] if paths else []


def _named(undone: Undone) -> str:
    files = listed([shown(path) for path in undone.paths])
    return f'{undone.commit.id[:7]} "{one_line(undone.commit.subject, 72)}" in {files}'


async def _protected_changes(runner: CheckRunner, work: Candidate, base: Listing) -> list[str]:
    """Return the changed paths that need a person: the node's own files, and protected ones."""
    repository = await runner.repository()
    recipes = await texts_of(repository, {path: base[path] for path in filter(has_commands, base)})
    paths = await asyncio.to_thread(protected, work.changes, runner.spec, recipes)
    own = await changed_node_files(work.changes, repository, runner.agents)
    return list(dict.fromkeys([*own, *paths]))


async def _weakenings(runner: CheckRunner, work: Candidate, tests: Sequence[str]) -> list[str]:
    """Return a phrase for each way in which the work weakens the test files `tests`."""
    if len(tests) > MAX_TEST_FILES:
        return [f"changes {counted(len(tests), 'test file')}"]
    repository = await runner.repository()
    options = ("--patch", "--find-renames", f"--unified={CONTEXT_LINES}")
    paths = (f":(literal){path}" for path in tests)
    patch = await repository.git("diff-tree", *options, work.tips.base, work.commit, "--", *paths)
    found = await asyncio.to_thread(weakening_of, patch)
    reasons = [f"turns tests off with `{one_line(line, 80)}`" for line in found.skips[:1]]
    if found.lost_lines:
        reasons.append(f"shortens the tests by {counted(found.lost_lines, 'line')}")
    return reasons


async def _run_old_tests(
    runner: CheckRunner, work: Candidate, base: Listing, tests: list[str]
) -> CheckRun:
    """Run the check on the work, but with the base's tests. A failure gets a second try.

    New test files are removed too, because importing one could switch an old test off.
    """
    commit = await commit_restoring(await runner.repository(), work.commit, base, tests)

    async def run() -> CheckRun:
        async with runner.checkout(work.tips, commit) as checkout:
            return await runner.run(checkout, work.tips)

    ran = await run()
    return await run() if ran.failure and not ran.timed_out else ran


def _advice(spec: WorkspaceSpec, protected_paths: Sequence[str], base: Listing) -> str:
    """Suggest `workspace.tests` if, with it, a changed test would not have needed a person."""
    if spec.tests is not None or spec.protect is not None:
        return ""
    patterns = patterns_of([*protected_paths, *base])
    if not any(is_test(path, patterns) for path in protected_paths):
        return ""
    return f" To judge tests by running them, add `tests: {json.dumps(patterns)}` to `workspace`."
