"""What other features add to the pages, and the record of what seats read."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, Protocol

from msgspec import UNSET

from crewlet.common.redaction import redacted
from crewlet.company import Company
from crewlet.events import Event, Trace
from crewlet.events.bodies.learning import KnowledgeRead, PageRead, Via
from crewlet.framework.feature import Host
from crewlet.storage.statelog.envelope import OPERATOR, Author
from crewlet.turns.contract.turn import Turn, state_of

if TYPE_CHECKING:  # a company without a space imports neither
    from crewlet.features.knowledge.pages.results import PagePreview
    from crewlet.framework.domains.parts import LogAccess

QUERY_BYTES: Final = 200


class Guard(Protocol):
    """A further rule for writes. It is checked before the write, so not atomically with it."""

    def applies(self, company: Company) -> bool: ...

    async def check(self, access: LogAccess, page: PagePreview) -> None:
        """Raise Rejected to refuse the write."""


class PageHooks:
    """Holds the `guards` that other features append in their `setup`, and records reads."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self.guards: list[Guard] = []

    def read(self, turn: Turn | None, via: Via, pages: Mapping[str, str], query: str = "") -> None:
        """Publish that a turn has read these pages, given as `SPACE/Title` by id."""
        if turn is None or not turn.turn_id or not pages:
            return
        found = []
        for rank, (id, address) in enumerate(pages.items(), 1):
            space, _, title = address.partition("/")
            found.append(
                PageRead(id=id, container=space, title=title, rank=rank if query else UNSET)
            )
        phase = state_of(turn).current_phase()
        body = KnowledgeRead(
            agent_role=turn.seat.handle,
            turn_id=turn.turn_id,
            via=via,
            pages=tuple(found),
            phase=phase.name if phase else "",
            query=redacted(query).encode(errors="replace")[:QUERY_BYTES].decode(errors="ignore"),
        )
        now = self._host.clock.now()
        trace = Trace.joined(turn.traceparent)
        self._host.queue.record_soon(Event.new(body.TYPE, at=now, trace=trace, body=body))


def is_person(by: Author) -> bool:
    """Whether a person wrote this themselves, and is no guest. Only they may write skills."""
    return by.role == OPERATOR and not by.assistant and not by.guest
