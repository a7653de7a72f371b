"""Keeps from a merge what is not the item's own: commits that the base has lost, or of others."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import SAID_CHARS, GitFailed
from crewlet.agents.workspaces.lost import LOG_OPTIONS, Split, read_log, split
from crewlet.features.checks.git.trial import Tips, Trials
from crewlet.features.checks.machine.row import Landing
from crewlet.features.checks.machine.verdict import Finding, one_line
from crewlet.turns.contract.branch import listed, shown
from crewlet.wording import CHECK_FAILED, counted

REPLACED: Final = "refs/crewlet/replaced/"
"""In the node's clone, the heads that a replay has replaced."""


class OwnWork(Struct, frozen=True):
    """`tips` has the head after any replay, and `note` tells of that replay.

    With a `verdict` there is nothing to check. `doubt` says why `auto` must ask."""

    tips: Tips
    note: str = ""
    doubt: str = ""
    verdict: Finding | None = None


async def own_work(
    trials: Trials, tips: Tips, row: Landing, check_fence: Callable[[], Awaitable[None]]
) -> OwnWork:
    """Replay and push the branch if it has commits that the base has lost. Raises as `Trials`."""
    if not trials.spec.merges or not tips.base:
        return OwnWork(tips)
    commits = await _commits(trials, tips, row)
    doubt = _doubt(tips, row, commits)
    if not commits.lost:
        return OwnWork(tips, doubt=doubt, verdict=_conflict(tips, commits.left_out))
    lost = f"{counted(len(commits.lost), 'commit')} that {tips.base_name} has lost"
    if not commits.own:
        text = f"Nothing to check: the branch has only {lost}."
        return OwnWork(tips, verdict=Finding(verdict="unchanged", head=tips.head, text=text))
    async with trials.checkout(tips) as checkout:
        head, left_out = await checkout.replay(tips.base, tips.head, commits)
    repository = await trials.repository()
    await repository.git("update-ref", REPLACED + tips.head, tips.head)
    await check_fence()
    try:
        await repository.push(tips.branch, tips.head, head)
    except GitFailed as error:
        if (await repository.fetch(tips.branch)).get(HEADS + tips.branch) != head:
            said = one_line(error.said, SAID_CHARS)
            text = f"{CHECK_FAILED}: the branch has {lost}, and could not be replaced ({said})."
            return OwnWork(tips, verdict=Finding(verdict="failed", head=tips.head, text=text))
    note = f"The work was replayed without {lost}; the node's clone keeps {tips.head[:12]}."
    tips = replace(tips, refs={**tips.refs, HEADS + tips.branch: head})
    return OwnWork(tips, note, doubt, _conflict(tips, left_out))


async def _commits(trials: Trials, tips: Tips, row: Landing) -> Split:
    if not (starts := [one for one in row.starts if one not in ("", tips.base)]):
        return Split()
    repository = await trials.repository()
    text = await repository.git("log", *LOG_OPTIONS, tips.head, *starts, f"^{tips.base}", "--")
    return await asyncio.to_thread(lambda: split(read_log(text), tips.head, starts))


def _doubt(tips: Tips, row: Landing, commits: Split) -> str:
    if commits.returned:
        files = listed([shown(path) for path in commits.returned])
        return f"It brings back what {tips.base_name} has lost of {files}, so a person decides."
    if row.needs_person:
        return ""
    earlier = set(commits.own or (one.id for one in row.work.commits)) - {tips.head}
    for ref, commit in tips.refs.items():
        if commit in earlier and ref.startswith(HEADS) and commit != tips.base:
            return f"It contains the branch {shown(ref.removeprefix(HEADS))}, so a person decides."
    return ""


def _conflict(tips: Tips, left_out: str) -> Finding | None:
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
    return Finding(verdict="failed", head=tips.head, text=text, output=advice, reason="conflict")
