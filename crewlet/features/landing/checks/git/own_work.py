"""Keeps commits that are not an item's own out of its merge.

If a person removes a commit from the base, an agent's branch may still have it, and its merge would
bring it back. So the branch is rebased without it: its own commits are replayed on the base. If the
branch contains another unmerged branch, the node asks a person.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import SAID_CHARS, GitFailed
from crewlet.agents.workspaces.lost import LOG_OPTIONS, BranchCommits, read_log, split
from crewlet.agents.workspaces.repository import Repository
from crewlet.common.wording import CHECK_FAILED, counted
from crewlet.features.landing.checks.git.runner import CheckRunner, Tips
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.verdict import CheckResult, one_line
from crewlet.turns.contract.branch import listed, shown

REPLACED: Final = "refs/crewlet/replaced/"
"""The prefix of the refs under which the node's clone keeps each head that was replayed."""

MAY_LACK_A_PART: Final = "It may lack a part of the agent's change, so a person decides."


class OwnWork(Struct, frozen=True):
    """The branch after any replay. `tips` has its head, and `note` describes the replay.

    - `verdict` is set if there is nothing to check, as after a conflict.
    - `finding` says why a person must approve this commit.
    - `why_needs_person` is such a reason that must be stored, because no later check can see its
      cause.
    """

    tips: Tips
    note: str = ""
    finding: str = ""
    verdict: CheckResult | None = None
    why_needs_person: str = ""


async def replay_if_needed(
    runner: CheckRunner, tips: Tips, landing: Landing, check_fence: Callable[[], Awaitable[None]]
) -> OwnWork:
    """Replay and push the branch if it has commits that the base has lost.

    `tips` has the latest commits of the branch and its base. `check_fence` raises if this node has
    lost the seat. Other errors are those of `CheckRunner`.
    """
    if not runner.spec.merges or not tips.base:
        return OwnWork(tips)
    repository = await runner.repository()
    merged = await _merged_heads(repository, tips, landing)
    commits = await _commits(repository, tips, landing, merged)
    finding = _why_needs_person(tips, landing, commits)
    if not commits.lost:
        return OwnWork(tips, finding=finding, verdict=_conflict(tips, commits.earlier_conflicts))
    fate = "has got by a merge" if commits.lost[-1] in merged else "has lost"
    lost = f"{counted(len(commits.lost), 'commit')} that {tips.base_name} {fate}"
    if not commits.own:
        text = f"Nothing to check: the branch has only {lost}."
        return OwnWork(tips, verdict=CheckResult(verdict="unchanged", head=tips.head, text=text))
    async with runner.checkout(tips) as checkout:
        head, left_out = await checkout.replay(tips.base, tips.head, commits)
    await repository.git("update-ref", REPLACED + tips.head, tips.head)
    await check_fence()
    try:
        await repository.push(tips.branch, tips.head, head)
    except GitFailed as error:
        # The push may have arrived although git has reported a failure.
        if (await repository.fetch(tips.branch)).get(HEADS + tips.branch) != head:
            reason = one_line(error.said, SAID_CHARS)
            text = f"{CHECK_FAILED}: the branch has {lost}, and could not be replaced ({reason})."
            return OwnWork(tips, verdict=CheckResult(verdict="failed", head=tips.head, text=text))
    note = f"The work was replayed without {lost}; the node's clone keeps {tips.head[:12]}."
    tips = replace(tips, refs={**tips.refs, HEADS + tips.branch: head})
    if mixed := listed([shown(path) for path in commits.mixed]):
        note += f" A `git merge` on the branch may have undone its changes to {mixed}."
    return OwnWork(tips, note, finding, _conflict(tips, left_out), mixed and MAY_LACK_A_PART)


async def _merged_heads(repository: Repository, tips: Tips, landing: Landing) -> list[str]:
    """Return the branch's earlier heads whose merges the base still has."""
    if not (commits := [one.commit for one in landing.merges if one.commit]):
        return []
    lost = await repository.git("rev-list", "--ignore-missing", *commits, f"^{tips.base}", "--")
    return [one.head for one in landing.merges if one.commit and one.commit not in lost]


async def _commits(
    repository: Repository, tips: Tips, landing: Landing, merged: list[str]
) -> BranchCommits:
    """Split the branch's commits into its own, and those that the base once had and has lost."""
    if not (starts := [one for one in landing.starts if one not in ("", tips.base)]):
        return BranchCommits()
    text = await repository.git("log", *LOG_OPTIONS, tips.head, *starts, f"^{tips.base}", "--")
    return await asyncio.to_thread(lambda: split(read_log(text), tips.head, starts, merged))


def _why_needs_person(tips: Tips, landing: Landing, commits: BranchCommits) -> str:
    """Return why a person must approve this branch, or ''.

    That is if it brings back changes that the base has lost, or if one of its earlier commits is
    the tip of another branch.
    """
    if commits.returned:
        files = listed([shown(path) for path in commits.returned])
        return f"It brings back what {tips.base_name} has lost of {files}, so a person decides."
    if landing.why_needs_person:
        return ""  # the landing already has a lasting reason to ask a person
    earlier = set(commits.own or (one.id for one in landing.work.commits)) - {tips.head}
    for ref, commit in tips.refs.items():
        if commit in earlier and ref.startswith(HEADS) and commit != tips.base:
            return f"It contains the branch {shown(ref.removeprefix(HEADS))}, so a person decides."
    return ""


def _conflict(tips: Tips, left_out: str) -> CheckResult | None:
    """Return the failed verdict if a replay had to leave out changes to files, else None."""
    if not left_out:
        return None
    text = (
        f"{CHECK_FAILED}: {tips.base_name} was rewritten. Because of a conflict, "
        f"{tips.head[:7]} lacks the changes to {one_line(left_out, SAID_CHARS)}."
    )
    advice = (
        f"Make those changes again, without what {tips.base_name} has lost. "
        "If none is needed, push a commit made with `git commit --allow-empty`."
    )
    return CheckResult(
        verdict="failed", head=tips.head, text=text, output=advice, reason="conflict"
    )
