"""Lists the merges of an item's work, and finds what each has changed, as an undo needs."""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from crewlet.agents.workspaces.repository import Repository
from crewlet.features.landing.checks.git.reverting import span_of
from crewlet.features.landing.checks.machine.landing import Item, Landing
from crewlet.features.landing.checks.machine.undo import Span, Target
from crewlet.features.landing.checks.storage.landings import RETENTION, LandingStore
from crewlet.framework.feature import Host
from crewlet.turns.contract.branch import MergeRecord


class Merge(Struct, frozen=True):
    """One merge of the branch `landing`, with the work of `items`."""

    record: MergeRecord
    landing: Landing
    items: tuple[Item, ...]

    @property
    def commit(self) -> str:
        return self.record.commit or self.record.head


async def merges_of(host: Host, items: Sequence[Item]) -> list[Merge]:
    """Return these items' merges, those of one branch in their order. Raises StoreUnavailable."""
    store = LandingStore(host.store)
    found: list[Merge] = []
    log: list[Landing] | None = None
    for item in items:
        for landing in reversed(
            [*await store.of_item(item.id), *await store.delegated_from(item.key)]
        ):
            if landing.made_for_item == item.id and not (landing.chat or landing.delegated_from):
                found += (Merge(record, landing, (item,)) for record in landing.merges)
            elif landing.merges:  # its earlier merges may have been for other items
                now = host.clock.now()
                log = await store.merged_since(now - RETENTION, now) if log is None else log
                found += (
                    last_merge(x, item) for x in log if x.id == landing.id and _is_for(x, item)
                )
            if landing.merge is not None:
                found.append(last_merge(landing, item))
    by_commit: dict[str, Merge] = {}
    for one in found:  # one merge may have the work of several items
        known = by_commit.get(one.commit, one)
        both = {item.id: item for item in (*known.items, *one.items)}
        by_commit[one.commit] = Merge(one.record, one.landing, tuple(both.values()))
    return list(by_commit.values())


def last_merge(landing: Landing, *items: Item) -> Merge:
    """Return the merge of a merged landing, as the work of its own items and of these."""
    assert landing.merge is not None
    return Merge(landing.merge, landing, (*landing.items, *items))


def _is_for(landing: Landing, item: Item) -> bool:
    return landing.delegated_from == item.key or any(one.id == item.id for one in landing.items)


async def change_of(repository: Repository, merge: Merge, base: str) -> Span | None:
    """Return what the merge has changed, or None if its commits are gone. Raises as `Repository`.

    A clone that is newer than a squash lacks the branch's commits. Its pull request keeps them.
    """
    landing = merge.landing
    starts = {*landing.starts, landing.work.start}
    if span := await span_of(repository, merge.record, base, starts):
        return span
    number = landing.pull.number if landing.pull else 0
    await repository.fetch(landing.branch, also=f"refs/pull/{number}/head" if number else "")
    return await span_of(repository, merge.record, base, starts)


def targets_of(merges: Sequence[Merge], spans: Mapping[str, Span]) -> list[Target]:
    """Group the merges by item. `spans` has the change of each by its commit."""
    targets: dict[str, Target] = {}
    for one in merges:
        for item in one.items:
            target = targets.setdefault(item.id, Target(item.key, item.id, {}))
            target.merges[one.commit] = spans[one.commit]
    return list(targets.values())


async def newest_first(repository: Repository, base: str, merges: Sequence[Merge]) -> list[Merge]:
    """Sort by the history of `base`. Merges that it has lost come last. Raises GitFailed."""
    if len(merges) < 2:
        return list(merges)
    history = (await repository.git("rev-list", "--topo-order", base)).split()
    ages = {commit: age for age, commit in enumerate(history)}
    return sorted(merges, key=lambda one: -ages.get(one.commit, len(ages)))[::-1]
