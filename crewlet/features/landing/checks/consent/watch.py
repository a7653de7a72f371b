"""Keeps each open request to merge up to date with what people do around its work.

A new comment on the item's goal must appear in the request, and a new `automerge` may end the
request. To find those, the node reads the work's lineage: all items and conversations that it
descends from. That takes many calls to the store, so a cheap fingerprint is compared first.
"""

from datetime import datetime
from typing import Final

from msgspec import Struct

from crewlet.features.landing.checks.lineage.ancestors import Ancestors, roots_of
from crewlet.features.landing.checks.lineage.read_cache import ReadCache
from crewlet.features.landing.checks.lineage.reader import read_consent
from crewlet.features.landing.checks.machine.consent import Consent
from crewlet.features.landing.checks.machine.inputs import RequestRefreshed
from crewlet.features.landing.checks.machine.landing import Landing
from crewlet.features.landing.checks.merging.controller import LandingController, is_in_turn
from crewlet.features.landing.checks.people.tracker_reader import TrackerReader
from crewlet.features.landing.checks.recording.recorder import Recorder

REFUSAL_GRACE_S: Final = 10.0
"""How long after a person's refusal the watch leaves an open request to merge unchanged.

`crewlet refuse KEY` stores the refusal first, and then answers the request. An update between the
two would ask the approvers again about the commit that one of them is refusing. A person who
approves in that time is still shown the refusal, because each approval reads the lineage again."""


class _Fingerprint(Struct, frozen=True):
    """Values that are cheap to read. While they stay equal, the lineage is not read again."""

    landing_changed_at: datetime
    last_item_change: int  # a position in the tracker's log
    acts_stored_here: int  # how often this node has stored an act of a person
    is_in_turn: bool


class _LastRead(Struct, frozen=True):
    """The items of a lineage, and its fingerprint, at the last read."""

    item_ids: tuple[str, ...]
    fingerprint: _Fingerprint


class LineageWatch:
    """Watches the requests to merge of one seat."""

    def __init__(self, controller: LandingController) -> None:
        self._controller = controller
        self._host = controller.host
        self._last_reads: dict[str, _LastRead] = {}  # by the landing's id

    async def refresh_request(self, landing: Landing, merge: str, *, is_full: bool) -> None:
        """Read the branch's lineage if it may have changed, and update the branch's request.

        `merge` is the seat's `workspace.merge`. With `is_full`, the lineage is read even if the
        fingerprint is unchanged. That is needed now and then, because the fingerprint misses
        messages that wait in a mailbox, and acts that another node has recorded.

        Raises the errors of `LandingController` and `read_consent`.
        """
        last_read = self._last_reads.get(landing.id)
        if (
            last_read
            and not is_full
            and last_read.fingerprint == await self._fingerprint(landing, last_read.item_ids)
        ):
            return
        ancestors = Ancestors(ReadCache(self._host, exact=False))
        await ancestors.walk(roots_of(landing))
        item_ids = tuple(one.item.id for one in ancestors.items.values())
        fingerprint = await self._fingerprint(landing, item_ids)
        async with self._controller.locked(landing) as apply:
            if self._controller.landings.get(landing.id) != landing:
                return  # the branch has changed meanwhile; the next call has its new state
            consent = await read_consent(self._host, landing, exact=False)
            if landing.state == "waiting" and self._has_new_refusal(landing, consent):
                return
            # While a running turn can still change the work, no request may be withdrawn. With ''
            # in place of `merge`, objections are only noted.
            await apply(
                RequestRefreshed(consent, "" if is_in_turn(self._controller, landing) else merge)
            )
        self._last_reads = {
            id: one for id, one in self._last_reads.items() if id in self._controller.landings
        }
        self._last_reads[landing.id] = _LastRead(item_ids, fingerprint)

    def _has_new_refusal(self, landing: Landing, consent: Consent) -> bool:
        """Whether a refusal is less than REFUSAL_GRACE_S old, and no request has quoted it yet."""
        now = self._host.clock.now()
        unshown = (
            one
            for one in consent.objections
            if one.operation == "workspace.refuse" and one.id not in landing.act_shown_at
        )
        return any(abs(now - one.at).total_seconds() < REFUSAL_GRACE_S for one in unshown)

    async def _fingerprint(self, landing: Landing, item_ids: tuple[str, ...]) -> _Fingerprint:
        recorder = self._host.find(Recorder)
        acts_stored = recorder.write_count if recorder else 0
        last_change = await TrackerReader(self._host, exact=False).last_change(item_ids)
        return _Fingerprint(
            landing.changed_at, last_change, acts_stored, is_in_turn(self._controller, landing)
        )
