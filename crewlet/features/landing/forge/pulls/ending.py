"""Finds out which commits of a branch the merge of its pull request has taken.

Gitea names the branch's current commit as the head, also of a merged pull request. Only
`refs/pull/NUMBER/head` stays at the merged one.
"""

from msgspec.structs import replace

from crewlet.agents.workspaces.branch import changes_between
from crewlet.agents.workspaces.branches.merged import MergedWork
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.work import work_on
from crewlet.features.landing.checks.machine import sentences
from crewlet.features.landing.checks.machine.evidence import Work
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.pull import PullRequest
from crewlet.features.landing.checks.machine.pull_inputs import Ended
from crewlet.features.landing.forge.description import verdict_of
from crewlet.features.landing.forge.pulls.visit import Visit
from crewlet.features.landing.forge.vendors.client import unless_refused
from crewlet.turns.contract.branch import Branch, MergeRecord


async def ending_of(visit: Visit, found: PullRequest) -> Ended:
    """Describe how the pull request has ended, with the commit that was really merged.

    If the branch has a later commit that the merge lacks, a comment on the pull request says so.
    """
    landing = visit.landing
    ended = Ended(found, at=visit.host.clock.now())
    spec = visit.host.company().workspaces.get(landing.seat)
    workspaces = visit.host.workspaces()
    if found.state != "merged" or spec is None or workspaces is None:
        return ended
    repository = await workspaces.repository(spec)
    pull_ref = f"refs/pull/{found.number}/head"
    refs = await repository.fetch(landing.branch, found.base, also=pull_ref)
    merge = MergeRecord(refs.get(pull_ref, found.head), found.merge)
    ended = replace(ended, pull_request=replace(found, head=merge.head))
    if not await repository.has(merge.head):
        return ended
    if merge.head != landing.head and await repository.has(merge.commit):
        ended = replace(ended, work=await _work_of(repository, landing, merge))
    tip = refs.get(HEADS + landing.branch, landing.head)
    if not await MergedWork(repository.clone.path, merge, merge.commit).later_commits(tip):
        return ended
    text = sentences.came_late(tip, landing.branch if HEADS + landing.branch in refs else "")
    await unless_refused(visit.forge.comment_once(found.number, verdict_of(text), f"late-{tip}"))
    return replace(ended, late_commit=tip, note=text)


async def _work_of(repository: Repository, landing: Landing, merge: MergeRecord) -> Work:
    base = await _base_before(repository, landing, merge)
    files = await changes_between(repository.clone.path, base, merge.head)
    branch = Branch(
        name=landing.branch, head=merge.head, base=base, files=files, unpushed=landing.work.unpushed
    )
    return await work_on(branch, landing.seat, repository)


async def _base_before(repository: Repository, landing: Landing, merge: MergeRecord) -> str:
    """Return the base's commit from before the merge, usually the merge's first parent.

    A fast-forward leaves no trace of it. Then a stored commit of the base is used, if it does not
    contain the work yet.
    """
    if merge.commit == merge.head:
        for base in filter(
            None, (landing.work.start, landing.pull.compared.base if landing.pull else "")
        ):
            if await repository.has(base) and not await repository.contains(base, merge.head):
                return base
    return f"{merge.commit}^"
