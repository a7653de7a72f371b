"""Works out the revert of an item's merged work on the current base. It pushes nothing."""

from collections.abc import Sequence
from typing import Final

from msgspec import Struct

from actors.admin import Refused
from crewlet.agents.conversation.log_store import digest_of
from crewlet.agents.workspaces.clone import HEADS
from crewlet.agents.workspaces.repository import Repository
from crewlet.common.wording import argument
from crewlet.features.landing.checks.git.repositories import canonical_url, is_same_repo
from crewlet.features.landing.checks.git.reverting import AppliedTree, applied, tree_of
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.machine.landing import Item, Landing
from crewlet.features.landing.checks.machine.undo import Span, Target
from crewlet.features.landing.checks.merging.history import (
    Merge,
    change_of,
    merges_of,
    newest_first,
    targets_of,
)
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.queries import OneItem
from crewlet.features.work.tracker.reads.undoing import MAX_PARTS, UNDOABLE, Undoable
from crewlet.framework.feature import Host
from crewlet.framework.operation import MAX_QUOTED_CHARS
from crewlet.storage.statelog.domain import Rejected
from crewlet.turns.contract.branch import listed

MAX_MERGES: Final = 200
"""The most merges that one undo takes out."""


class UndoRequest(Struct, frozen=True):
    """What the records say about the undo of an item.

    - `merges` are those that are not undone yet. There are none after an undo.
    - `seat` lands the revert.
    - `under_way` is the landing of an undo of these merges that has not ended, if any.
    - `open_landings` are all open landings.
    """

    work: Undoable
    merges: Sequence[Merge]
    seat: str
    under_way: Landing | None
    open_landings: Sequence[Landing]

    @property
    def key(self) -> str:
        return self.work.items[0].key

    @property
    def listing(self) -> str:
        """A digest of the merges, with which a command says that its giver was shown them."""
        return digest_of(" ".join(sorted(one.commit for one in self.merges)).encode())[:16]


class Revert(Struct, frozen=True):
    """The revert of `merges`, the newest first, on the commit `base` of the branch `base_name`.

    With `is_empty`, the base no longer has any of that work.
    """

    repository: Repository
    base_name: str
    base: str
    merges: Sequence[Merge]
    spans: dict[str, Span]
    targets: tuple[Target, ...]
    result: AppliedTree
    is_empty: bool


async def read_undo_request(host: Host, key: str) -> UndoRequest:
    """Read what an undo of the item takes out. Raises Refused, LogRefusal and StoreUnavailable."""
    # The landings come first: one stays open until its items say that they are undone.
    open_landings = await LandingStore(host.store).open()
    try:
        work = await ReadCache(host, exact=True).read(UNDOABLE, OneItem(key=key))
    except Rejected, ValueError:
        raise Refused("not_found", f"there is no item {key[:MAX_QUOTED_CHARS]!r}") from None
    key = work.items[0].key
    found = await merges_of(host, [Item(one.key, one.id) for one in work.items])
    merges = [x for x in found if all(x.commit not in one.undone for one in work.items)]
    if work.is_cut or len(merges) > MAX_MERGES:
        limit = f"{MAX_PARTS} parts and {MAX_MERGES} merges"
        raise Refused("not_so", f"one undo takes at most {limit}; undo the parts of {key}")
    if not found:
        stop = (
            f"; `crewlet refuse {argument(key)}` stops its merge" if work.items[0].is_open else ""
        )
        raise Refused("not_so", f"{key} has no merged work{stop}")
    _expect_one_base(host, key, merges)
    under_way = _under_way(host, merges, open_landings)
    seat = under_way.seat if under_way else _seat_for(host, merges or found)
    return UndoRequest(work, merges, seat, under_way, open_landings)


def _expect_one_base(host: Host, key: str, merges: Sequence[Merge]) -> None:
    bases = {(canonical_url(host, one.landing.repo), one.landing.base): one for one in merges}
    if len(bases) > 1:
        parts = listed([one.items[0].key for one in bases.values()])
        why = f"the work of {key} was merged into several repositories or branches"
        raise Refused("not_so", f"{why}; undo its parts one by one, such as {parts}")


def _under_way(host: Host, merges: Sequence[Merge], landings: Sequence[Landing]) -> Landing | None:
    """Return the open revert of these merges. Raises Refused if one has only some of them."""
    commits = {one.commit for one in merges}
    for landing in (one for one in landings if is_undoing(host, one)):
        assert landing.undo is not None
        if landing.undo.merges == commits:
            return landing
        if landing.undo.merges & commits:
            name = ", ".join(landing.keys) or landing.branch
            raise Refused(
                "not_so", f"{name} is undoing {landing.undo.key}; wait for it, or drop it"
            )
    return None


def is_undoing(host: Host, landing: Landing) -> bool:
    """Whether this open landing is a revert that may still land, or is just being recorded."""
    is_wanted = landing.undo is not None and not landing.merges and landing.state != "withdrawn"
    return is_wanted and landing.seat in host.company().workspaces


def _seat_for(host: Host, merges: Sequence[Merge]) -> str:
    """Return the seat of the last merge if it still merges there, or else another that does."""
    landing = max((one.landing for one in merges), key=lambda one: one.changed_at)
    seats = [
        seat
        for seat, spec in host.company().workspaces.items()
        if spec.merges and spec.check and is_same_repo(host, spec.repo, landing.repo)
    ]
    if not seats:
        why = f"no seat merges into the repository of {landing.branch} now"
        raise Refused("not_so", f"{why}; give one its `repo`, `check` and `merge`, or use git")
    return landing.seat if landing.seat in seats else seats[0]


async def revert_of(host: Host, wanted: UndoRequest) -> Revert:
    """Fetch the base, and revert the merges on it. Raises Refused, and as `Repository`."""
    if (workspaces := host.workspaces()) is None:
        raise Refused("not_so", "this node has no data folder for a clone of the repository")
    repository = await workspaces.repository(host.company().workspaces[wanted.seat])
    base_name = wanted.merges[0].landing.base
    if not (base := (await repository.fetch(base_name)).get(HEADS + base_name)):
        raise Refused("not_so", f"{wanted.key} was merged into {base_name}, which is gone")
    merges = await newest_first(repository, base, wanted.merges)
    spans = {}
    for one in merges:
        if (span := await change_of(repository, one, base)) is None:
            why = f"the repository no longer has the commits of the merge {one.commit[:7]}"
            raise Refused("not_so", f"{why}, so the node cannot tell what it changed; use git")
        spans[one.commit] = span
    named = wanted.work.items[0]
    targets = targets_of(merges, spans)
    if all(one.id != named.id for one in targets):
        targets.append(Target(named.key, named.id, {}))
    result = await applied(repository, base, (span.reversed for span in spans.values()))
    is_empty = result == AppliedTree(await tree_of(repository, base))
    return Revert(repository, base_name, base, merges, spans, tuple(targets), result, is_empty)
