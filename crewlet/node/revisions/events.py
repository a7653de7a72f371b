"""Publishes the events about revisions: to the event log, and as a broadcast to the other nodes.

The broadcast (a nudge) only makes a node read the store. If it is lost, the node's next poll finds
the change.
"""

from typing import Final

import structlog
from msgspec import Struct

from actors.ports import BrokerError, Clock
from actors.retry import level_of
from crewlet import topics
from crewlet.broker.queue import Publisher
from crewlet.errors import CrewletError
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import ConfigRevisionActivated, ConfigRevisionApplied
from crewlet.node.revisions.difference import Difference
from crewlet.node.revisions.node_status import RevisionStatus
from crewlet.node.revisions.revision import Revision

ACTIVATED: Final = "revision_activated"
APPLIED: Final = "revision_applied"

NUDGE_TIMEOUT_S: Final = 2.0

log = structlog.get_logger(__name__)


class RevisionEvents:
    """Publishes the revision events of one node."""

    def __init__(self, queue: Publisher, clock: Clock) -> None:
        self._queue = queue
        self._clock = clock

    async def activated(self, revision: Revision, change: Difference) -> None:
        """Announce an activation. The activating node calls this once the write is confirmed."""
        body = ConfigRevisionActivated(
            actor=revision.by,
            revision=revision.number,
            digest=revision.digest,
            summary=f"{revision.by} applied revision {revision.number} of {revision.company}",
            added=change.added,
            removed=change.removed,
            changed=tuple(seat.handle for seat in change.changed),
        )
        await self._publish(types.CONFIG_REVISION_ACTIVATED, ACTIVATED, body)

    async def again(self) -> None:
        """Ask nodes that could not apply the active revision to try again."""
        await self._nudge(ACTIVATED, self._event(types.CONFIG_REVISION_ACTIVATED, None))

    async def taken(self, status: RevisionStatus, node: str) -> None:
        """Announce that this node has applied the revision."""
        body = ConfigRevisionApplied(
            revision=status.number,
            digest=status.digest,
            applied=True,
            summary=f"{node} applied revision {status.number}",
        )
        await self._publish(types.CONFIG_REVISION_APPLIED, APPLIED, body)

    async def refused(self, active: Revision, status: RevisionStatus, node: str) -> None:
        """Announce that this node cannot apply the revision and keeps its current one."""
        body = ConfigRevisionApplied(
            revision=active.number,
            digest=active.digest,
            applied=False,
            summary=f"{node} cannot apply revision {active.number}: {status.reason}",
            reason=status.reason,
            tries=status.tries,
        )
        await self._publish(types.CONFIG_REVISION_APPLIED, APPLIED, body)

    async def _publish(self, kind: str, topic_name: str, body: Struct) -> None:
        event = self._event(kind, body)
        await self._nudge(topic_name, event)
        await self._queue.record(event)

    async def _nudge(self, topic_name: str, event: Event) -> None:
        # A separate message id, because the event log uses the event's own.
        message_id = f"{event.id}:{topic_name}"
        try:
            await self._queue.publish(
                topics.config(topic_name), event, message_id=message_id, within_s=NUDGE_TIMEOUT_S
            )
        except (BrokerError, CrewletError) as error:
            log.log(level_of(error), "nudge_not_sent", what=topic_name, error=str(error))

    def _event(self, kind: str, body: Struct | None) -> Event:
        return Event.new(kind, at=self._clock.now(), trace=Trace.current(), body=body)
