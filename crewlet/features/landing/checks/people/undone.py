"""Records in an item's history that its merged work is to be reverted, is reverted, or is back.

The base is the branch that the work was merged into. A goal is the parent item of its parts.
Each note may be repeated. Functions raise LogRefusal and StoreUnavailable.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from crewlet.errors import StoreUnavailable
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.machine.undo import Target
from crewlet.features.landing.checks.storage.landings import LandingStore
from crewlet.features.work.tracker.lookup import read_item
from crewlet.features.work.tracker.records import UndoStep
from crewlet.framework.feature import Host
from crewlet.sources.native import NODE
from crewlet.storage.statelog.domain import Rejected
from crewlet.storage.statelog.envelope import OPERATOR, SYSTEM, Author
from crewlet.storage.statelog.refusals import LogRefusal

_BY_NODE: Final = Author(name=NODE, role=SYSTEM, turn="undo")
"""A write without a turn would count as a person's."""


async def record_undo_request(
    host: Host, targets: Sequence[Target], by: str, reason: str, revert: str
) -> None:
    """Note that `by` wants these items' work reverted. The note counts as a refusal of the work."""
    author = Author(name=by, role=OPERATOR)
    for one in targets:
        await _record_step(host, author, one.key, "undo", revert, reason)


async def record_undone(host: Host, repo: str, targets: Sequence[Target], commit: str) -> None:
    """Note that the base lacks these items' work since `commit`.

    If an item's work was itself a revert, the items that it had reverted are noted as restored.
    """
    store = LandingStore(host.store)
    for one in targets:
        await store.add_undone(repo, one, host.clock.now())
        for landing in await store.of_item(one.id):
            if landing.undo is not None and one.merges:
                for restored in landing.undo.targets:
                    await _restore(host, restored.key, commit, sorted(restored.merges))
        await _record_step(host, _BY_NODE, one.key, "undone", " ".join(sorted(one.merges)), commit)


async def after_merge(host: Host, landing: Landing) -> None:
    """Note what the merge has undone, and that its own items have work on the base again."""
    if landing.merge is None:
        return
    if landing.undo is not None and not landing.merges:  # later work on its branch is no revert
        await record_undone(host, landing.repo, landing.undo.targets, landing.merge.commit)
    for key in landing.keys:
        await _restore(host, key, landing.merge.commit)


async def _restore(host: Host, key: str, commit: str, merges: Sequence[str] = ()) -> None:
    """End the state `undone` of the item, and of each goal above it, because of `commit`.

    `merges` are the item's earlier merges whose changes `commit` brings back. A goal whose own work
    was undone stays `undone`, because the merge of a part does not bring the goal's work back.
    """
    is_goal = False
    while key and (item := await read_item(host.state_logs, key, stale=True)):
        undone = item.undone
        if undone and commit not in undone.merges and not (is_goal and undone.merges):
            await LandingStore(host.store).remove_undone(item.id)
            await _record_step(host, _BY_NODE, key, "restored", " ".join(merges), commit)
        key, merges, is_goal = item.parent.key if item.parent else "", (), True


async def _record_step(
    host: Host, by: Author, key: str, step: UndoStep, old: str, new: str
) -> None:
    from crewlet.features.work.tracker.writes.undoing import NOTE_UNDO, NoteUndo  # slow to import

    try:
        with suppress(Rejected):  # the item was purged
            note = NoteUndo(key=key, step=step, old=old, new=new)
            if (await host.state_logs.write(NOTE_UNDO, note, by=by)).outcome == "unknown":
                raise StoreUnavailable(f"the broker did not confirm the change of {key}")
    except LogRefusal as refusal:
        if refusal.code != "deleted":
            raise
