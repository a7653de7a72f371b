"""What a watch has told its listener, so that it never reports an older value after a newer one."""

from collections import OrderedDict
from typing import Final

from crewlet.broker.coordination.store import Entry

DELETED_KEPT: Final = 1000
"""The newest deletions are remembered, because a replica that lags may still send their values."""


class ReportedRevisions:
    """The last reported revision of each live key, and of the keys that were deleted last."""

    def __init__(self) -> None:
        self.revisions: dict[str, int] = {}
        self._deleted: OrderedDict[str, None] = OrderedDict()

    def is_outdated(self, entry: Entry) -> bool:
        return entry.revision < self.revisions.get(entry.key, 0)

    def add(self, entry: Entry) -> None:
        self.revisions[entry.key] = entry.revision
        self._deleted.pop(entry.key, None)
        if entry.gone:
            self._deleted[entry.key] = None
            if len(self._deleted) > DELETED_KEPT:
                oldest, _ = self._deleted.popitem(last=False)
                del self.revisions[oldest]
