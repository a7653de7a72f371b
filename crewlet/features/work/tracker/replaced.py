"""Finds what an item's title and description said before an agent rewrote them.

The reviewer is shown that too, so that an agent cannot pass a review by changing its own task.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from crewlet.agents.tools.limits import cut
from crewlet.features.work.tracker.lookup import read_item
from crewlet.features.work.tracker.queries import ItemHistory
from crewlet.features.work.tracker.reads.questions import HISTORY
from crewlet.features.work.tracker.results import Detail, Entry
from crewlet.storage.statelog.service import StateLogService

MAX_CHARS: Final = 16_000
CHANGES_PER_READ: Final = 20
"""The changes in one read of the history. Each may have two whole descriptions."""


async def replaced_texts(logs: StateLogService, key: str) -> list[str]:
    """Return a paragraph for each replaced text of the item and its goals. Raises LogRefusal."""
    texts: list[str] = []
    while key and (item := await read_item(logs, key, stale=True)) is not None:
        texts += _replaced(item, await _edits(logs, key))
        key = item.parent.key if item.parent else ""
    return [cut(text, MAX_CHARS // len(texts)) for text in texts]


def _replaced(item: Detail, edits: Sequence[Entry]) -> Iterator[str]:
    """Yield the title and the description as they were before turns changed them.

    Only changes since a person's last edit count, because that edit accepted the earlier ones.
    """
    for field, name, now in (("title", "title", item.title), ("body", "description", item.body)):
        first = None  # the earliest edit by a turn that no edit by a person has followed
        for edit in (one for one in edits if one.field == field):
            first = (first or edit) if edit.turn else None
        if first is not None and first.old and first.old not in now:
            yield f"The {name} of {item.key}, before {first.by} changed it:\n{first.old}\n"


async def _edits(logs: StateLogService, key: str) -> list[Entry]:
    edits: list[Entry] = []
    query = ItemHistory(key=key, limit=CHANGES_PER_READ, whole=True)
    while True:
        page = (await logs.read(HISTORY, query, surface="rest")).value
        edits += (one for one in page.changes if one.field in ("title", "body"))
        if not page.more:
            return edits
        query = ItemHistory(key=key, since=page.next or "", limit=CHANGES_PER_READ, whole=True)
