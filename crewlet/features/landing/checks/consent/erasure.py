"""Makes work need an approval after the conversation that it came from is erased.

Before a merge, the node reads what people did in each conversation that has led to the work.
"""

from contextlib import suppress
from typing import Final

from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.features.landing.checks.machine.acts import Act
from crewlet.features.landing.checks.recording.recorder import Recorder
from crewlet.framework.erasure import Eraser
from crewlet.framework.feature import Host
from crewlet.storage.event_store.scope import Scope

ADMIN: Final = "an admin"
"""The author of the act, in place of the name of the person who erases.

That person's `automerge` must not end the act, which may stand for another person's objection.
"""


class ErasureRecorder(Eraser):
    """Records an objection in the erased conversation, so that its work needs an approval.

    A message is recorded only when the seat takes it. Without this act, "do not merge" to a
    paused lead would be deleted from the inbox, and the work would merge.
    """

    def __init__(self, host: Host, recorder: Recorder) -> None:
        self._host = host
        self._recorder = recorder

    async def erase(self, scope: Scope) -> None:
        # Without a handle, an item is purged. A missing item already holds the work that it led to.
        if self._host.company().has_merges and scope.handle:
            act = Act(effect="words", by=ADMIN, at=scope.at, operation="task.erase")
            with suppress(UnreadableRow):  # such a row holds the work by itself
                await self._recorder.record(scope.handle, scope.conversation, act)
