"""Checks a branch on its current base, and lands what has passed."""

from __future__ import annotations

import asyncio
import re
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, TypeAlias

from msgspec import Struct, field, structs

from actors.failpoints import reached
from crewlet.agents.workspaces.branch import listed, shown
from crewlet.agents.workspaces.checkout import Conflicts
from crewlet.agents.workspaces.git import SAID_CHARS, GitFailed
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.checks.doubts import Candidate, with_doubt
from crewlet.features.checks.landing import land
from crewlet.features.checks.trial import Ran, Tips, Trials, named
from crewlet.features.checks.verdict import Finding, one_line
from crewlet.wording import CHECK_FAILED

LANDINGS: Final = 3
"""The most checks of one head, if the base moves during each."""

Obstacle: TypeAlias = Callable[[Finding, Mapping[str, str]], Awaitable[str]]
"""Gets a pass and git's status letter for each path. Returns why it must not land, or ''."""


class Base(Struct):
    """What a node keeps of one base branch. `green` is the last commit that passed, and where.

    A failure is not kept, because its cause may be a passing one, such as a registry's outage."""

    landing: asyncio.Lock = field(default_factory=asyncio.Lock)
    green: tuple[str, WorkspaceSpec] | None = None


Bases: TypeAlias = defaultdict[tuple[str, str], Base]


class Judge:
    """Methods raise as those of `Trials`. `on_ran` gets each run of the check on the branch."""

    def __init__(
        self,
        trials: Trials,
        spec: WorkspaceSpec,
        base: Base,
        on_ran: Callable[[Ran], Awaitable[None]],
        *,
        is_approved: bool = False,
    ) -> None:
        self._trials = trials
        self._spec = spec
        self._base = base
        self._on_ran = on_ran
        self._is_approved = is_approved

    async def check(self, tips: Tips) -> Finding:
        return (await self._try(tips, f"Merge {tips.branch}"))[0]

    async def check_and_land(self, tips: Tips, message: str, obstacle: Obstacle) -> Finding:
        """One branch at a time, or each landing would void the checks of all others."""
        async with self._base.landing:
            tips = await self._on_new_base(tips)
            for _ in range(LANDINGS):
                found, commit, changes = await self._try(tips, message)
                if found.verdict != "passed" or found.doubt:
                    return found
                if why := await obstacle(found, changes):
                    return found.held_by(why)
                try:
                    return await self._land(found, tips, commit)
                except GitFailed as error:
                    checked = tips.base
                    tips = await self._on_new_base(tips)
                    if (merged := await self.if_merged(found, tips)) is not None:
                        return merged  # only the answer was lost
                    if tips.base == checked:
                        return found.held_by(_refused(tips, error))
        return found.held_by(
            f"Not merged: {tips.base_name} moved during each of {LANDINGS} checks."
        )

    async def if_merged(self, passed: Finding, tips: Tips) -> Finding | None:
        """Return the verdict on work that the base has by now, as after a crash."""
        repository = await self._trials.repository()
        if not await repository.contains(tips.base, passed.head):
            return None
        return _merged(passed, tips, await repository.merge_of(tips.base, passed.head))

    async def _land(self, found: Finding, tips: Tips, commit: str) -> Finding:
        reached("before_merge_pushed")
        notice = await land(await self._trials.repository(), tips, commit)
        reached("after_merge_pushed")
        self._base.green = (commit, self._spec)
        merged = _merged(found, tips, commit)
        return merged.adding(notice and f"The repository said: {one_line(notice, SAID_CHARS)}")

    async def _on_new_base(self, tips: Tips) -> Tips:
        """The head stays: a commit that another has pushed since was neither claimed nor shown."""
        now = await self._trials.fetch(tips.branch)
        return structs.replace(now, refs={**now.refs, f"refs/heads/{tips.branch}": tips.head})

    async def _try(self, tips: Tips, message: str) -> tuple[Finding, str, Mapping[str, str]]:
        """Also return the merge commit, and what it changes in the base."""
        head = tips.head
        base = f"{tips.base_name} at {tips.base[:7]}" if tips.base else "no base"
        async with self._trials.checkout(tips) as checkout:
            try:
                commit = await checkout.merge(head, message)
            except Conflicts as error:
                where = listed([shown(path) for path in error.paths]) or one_line(str(error), 300)
                text = f"{CHECK_FAILED}: {head[:7]} has a conflict with {base}: {where}."
                return Finding(verdict="failed", head=head, text=text, reason="conflict"), "", {}
            changes = await self._changes(tips.base, commit)
            if not changes:
                return unchanged(tips), "", {}
            if marked := await checkout.markers(tips.base):
                return _with_markers(head, marked), "", {}
            ran = await self._trials.run(checkout, tips)
        await self._on_ran(ran)
        place = f"on {head[:7]} with {base}"
        if ran.failure:
            return await self._failed(tips, ran, place), "", {}
        found = passed_by(ran, head, f"{named(self._spec.check)} {place}")
        if self._spec.merges and not self._is_approved:
            found = await with_doubt(found, self._trials, Candidate(tips, commit, changes))
        return found, commit, changes

    async def _failed(self, tips: Tips, ran: Ran, place: str) -> Finding:
        text = f"{CHECK_FAILED}: {ran.failure} {place}."
        found = Finding(verdict="failed", head=tips.head, text=text, output=ran.output)
        if tips.base and self._base.green != (tips.base, self._spec):
            if (await self._trials.run_on_base(tips)).failure:
                red = f"The base is red already: {tips.base_name} fails without this work."
                return structs.replace(found.adding(red), reason="base")
            self._base.green = (tips.base, self._spec)
        return structs.replace(found, reason="check")

    async def _changes(self, base: str, commit: str) -> dict[str, str]:
        repository = await self._trials.repository()
        start = base or await repository.fork_point(base, commit)
        plain = ("-r", "-z", "--name-status", "--ignore-submodules=none")
        words = (await repository.git("diff-tree", *plain, start, commit)).split("\0")
        return dict(zip(words[1::2], words[::2], strict=False))


def passed_by(ran: Ran, head: str, what: str) -> Finding:
    text = f"Check passed: {what}."
    if ran.skipped:
        text = f"Not checked: {what} ran nothing, because {ran.skipped}."
    return Finding(
        verdict="passed", head=head, text=text, output=ran.output, skipped=bool(ran.skipped)
    )


def _with_markers(head: str, paths: list[str]) -> Finding:
    where = listed([shown(path) for path in paths])
    text = f"{CHECK_FAILED}: {head[:7]} adds the markers of a conflict to {where}."
    advice = (
        "Resolve each conflict, and remove its lines <<<<<<<, ======= and >>>>>>>. "
        "A file that must have such lines needs `conflict-marker-size=32` in .gitattributes."
    )
    return Finding(verdict="failed", head=head, text=text, output=advice, reason="check")


def unchanged(tips: Tips) -> Finding:
    text = f"Nothing to check: no change to {tips.base_name or 'the repository'}."
    return Finding(verdict="unchanged", head=tips.head, text=text)


def _merged(passed: Finding, tips: Tips, commit: str) -> Finding:
    passed = structs.replace(passed, text=passed.text.removesuffix(passed.obstacle), obstacle="")
    found = passed.adding(f"Merged into {tips.base_name} as {commit[:7]}.")
    return structs.replace(found, verdict="merged", merge=commit)


def _refused(tips: Tips, error: GitFailed) -> str:
    """The server's own words come first. If there are none, git's are kept."""
    said = re.split(r"\nTo .+\n! |\nAborting", error.said)[0]
    reason = one_line(said, SAID_CHARS)
    return (
        f"Not merged: the repository refused ({reason}). Remove the cause, or "
        f"merge {tips.branch} yourself, and then say yes. A protected branch needs `merge: off` "
        "and pull requests."
    )
