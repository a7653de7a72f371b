"""What a node does for its repositories apart from any item.

If the repository is a person's checkout, it remembers which branch is the base, and finishes a
merge there that a crash has cut short. It also deletes the branches that it has merged.
"""

import os
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import structlog

from actors.retry import level_of
from crewlet.agents.workspaces.bases import keep_base
from crewlet.agents.workspaces.branches.merged import MergedWork
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.repository import Repository, is_checkout
from crewlet.agents.workspaces.service import Workspaces
from crewlet.broker.coordination.store import LANDINGS
from crewlet.broker.coordination.table import Codec, StoreTable
from crewlet.common.chores import Chore
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import CrewletError
from crewlet.features.landing.checks.git.own_checkout import checkouts_of
from crewlet.features.landing.checks.git.repositories import is_same_repo
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.storage.landings import RETENTION, LandingStore
from crewlet.framework.feature import Host

KEEP_MERGED_BRANCH: Final = timedelta(days=7)
"""How long a merged branch is kept before it is deleted."""

FIRST_CLEAN_UP_S: Final = 120.0
CLEAN_UP_EVERY_S: Final = 6 * 3600.0

BASES: Final = StoreTable(
    LANDINGS,
    "base.{clone}",
    Codec[str](os.fsencode, os.fsdecode),
    until="for good",
    erasure="no_text",
)
"""The name of the base branch of each person's checkout, under each of `Workspaces.keys_of`."""

log = structlog.get_logger(__name__)


@asynccontextmanager
async def upkeep(host: Host) -> AsyncIterator[None]:
    """Run the upkeep in the background for as long as the block lasts."""
    async with AsyncExitStack() as owner:
        if (workspaces := host.workspaces()) is not None:
            # Before the person can switch to another branch.
            await _remember_bases(host, workspaces)
            recover = partial(_recover_merges, host, workspaces)
            clean_up = partial(_clean_up, host, workspaces)
            host.chores.start(Chore("cut-merges", recover, None, ends_on_success=True), owner)
            host.chores.start(
                Chore("repositories", clean_up, CLEAN_UP_EVERY_S, first_s=FIRST_CLEAN_UP_S), owner
            )
        yield


async def _recover_merges(host: Host, workspaces: Workspaces) -> None:
    for repo in {spec.repo for spec in _in_checkouts(host, workspaces) if spec.merges}:
        with _logging_errors(repo):
            for checkout in await checkouts_of(workspaces.url_of(repo)):
                await checkout.recover()


async def _clean_up(host: Host, workspaces: Workspaces) -> None:
    await _remember_bases(host, workspaces)
    await delete_merged_branches(host, workspaces, host.clock.now())


def _in_checkouts(host: Host, workspaces: Workspaces) -> list[WorkspaceSpec]:
    """Return the workspaces whose repository is a person's checkout on this machine."""
    specs = host.company().workspaces.values()
    return [spec for spec in specs if spec.repo and is_checkout(workspaces.url_of(spec.repo))]


async def _remember_bases(host: Host, workspaces: Workspaces) -> None:
    """Remember the base branch of each person's checkout whose `workspace` names none.

    The name is also put into the shared store, for other nodes and for a backup, which may be
    restored into another folder.
    """
    specs = {spec.repo: spec for spec in _in_checkouts(host, workspaces) if not spec.base}
    for spec in specs.values():
        with _logging_errors(spec.repo):
            repository = await workspaces.repository(spec)
            keys = workspaces.keys_of(repository.url)
            stored = {key: await BASES.get(host.store, key) or "" for key in keys}
            known = next(filter(None, stored.values()), "")
            base = await keep_base(repository.url, repository.clone, known)
            for key in (key for key in keys if base and stored[key] != base):
                await BASES.put(host.store, key, base)


async def delete_merged_branches(host: Host, workspaces: Workspaces, now: datetime) -> None:
    """Delete the branches of this node's seats that were merged a week ago, and not used since."""
    specs = {seat: spec for seat, spec in host.company().workspaces.items() if spec.merges}
    store = LandingStore(host.store)
    until = now - KEEP_MERGED_BRANCH
    merges = await store.merged_since(until - RETENTION, until) if specs else []
    for seat, spec in specs.items():
        own = (one for one in merges if one.seat == seat)
        ids = {one.branch: one.id for one in own if is_same_repo(host, one.repo, spec.repo)}
        if not ids or host.fleet.owner_of(seat) != host.node_id:
            continue
        with _logging_errors(spec.repo):
            repository = await workspaces.repository(spec)
            for branch in await repository.existing(list(ids)):
                landing = await store.get(ids[branch])
                if (
                    landing is not None
                    and landing.state == "merged"
                    and landing.changed_at <= until
                ):
                    await _delete(repository, landing)


async def _delete(repository: Repository, landing: Landing) -> None:
    """Delete the branch if the base has all of it.

    The repository refuses if a person has it checked out, or has just pushed to it.
    """
    refs = await repository.fetch(landing.base, landing.branch)
    head = refs.get(HEADS + landing.branch)
    base = refs.get(HEADS + landing.base)
    if head is None or base is None or landing.merge is None:
        return
    work = MergedWork(repository.clone.path, landing.merge, base)
    if not await work.later_commits(head) and await work.is_on_base():
        with _logging_errors(landing.repo):
            await repository.push(landing.branch, head, "")
            log.info("merged_branch_deleted", seat=landing.seat, branch=landing.branch, head=head)


@contextmanager
def _logging_errors(repo: str) -> Iterator[None]:
    try:
        yield
    except (CrewletError, GitFailed, OSError) as error:
        log.log(level_of(error), "repository_upkeep_failed", repo=repo, error=str(error))
