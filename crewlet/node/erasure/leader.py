"""The leader's part of an erasure: it finds the conversation's data and deletes it in the broker.

One node leads each erasure. It handles all its erasures together, so that they share each search
and each rewrite of a conversation log.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

from msgspec import Struct, structs

from crewlet import topics
from crewlet.broker.erasing import SupportsErasure
from crewlet.common.chores import try_each
from crewlet.common.task_status import Kept
from crewlet.node.erasure.host import ErasureHost, nodes_with_files
from crewlet.node.erasure.row import ErasureStore, Progress
from crewlet.node.erasure.survey import Search, Survey
from crewlet.storage.event_store.scope import Scope, mentions_in

REPORT_EVERY: Final = 50_000
"""After how many events a long search stores its count, for the caller to see."""

GATHER_ROUNDS: Final = 3
"""How many rounds an erasure that rewrites other logs waits for the leader's other erasures.

If they become ready in that time, each log is rewritten only once.
"""


class LoadedErasure(Struct, frozen=True):
    """An erasure with its stored parts. `is_quiet`: each node has stopped its work on them."""

    row: Progress
    scope: Scope
    is_quiet: bool


type _Surveyed = Sequence[tuple[LoadedErasure, Survey]]


class Leader:
    """Methods raise StoreUnavailable or a BrokerError, and may be repeated."""

    def __init__(self, host: ErasureHost) -> None:
        self._host = host
        self._store = ErasureStore(host.tasks.store)
        self._surveys: dict[str, Survey] = {}  # by `row.key`
        self._reported: dict[str, int] = {}
        self._rounds_waited: Counter[str] = Counter()
        self._search: Search | None = None
        self._failed: set[str] = set()
        """The keys of the erasures whose step has failed. Each is retried alone, to block no other.
        """

    def forget(self, key: str) -> None:
        """Drop the search of an erasure that is no longer `running`."""
        self._surveys.pop(key, None)
        self._reported.pop(key, None)
        self._rounds_waited.pop(key, None)
        self._failed.discard(key)
        if not self._surveys:
            self._search = None

    async def advance(self, erasures: Sequence[LoadedErasure], led_count: int) -> None:
        """Do the next step of these erasures.

        `led_count` is the number of all erasures that this node leads, including those not ready
        yet.
        """
        surveyed = [(one, self._survey_of(one)) for one in erasures]
        # Parts that were searched already are searched again once all nodes have stopped.
        due = [
            (one, survey_so_far)
            for one, survey_so_far in surveyed
            if one.is_quiet or survey_so_far.pages != one.row.pages
        ]
        alone = [[one] for one in due if one[0].row.key in self._failed]
        together = [one for one in due if one[0].row.key not in self._failed]
        await try_each(
            partial(self._advance_or_isolate, group, led_count)
            for group in (together, *alone)
            if group
        )

    async def _advance_or_isolate(self, group: _Surveyed, led_count: int) -> None:
        try:
            async with self._host.pace.step():
                await self._advance(group, led_count)
        except Exception:
            self._failed.update(one.row.key for one, _ in group if one.row.key in self._surveys)
            raise

    def _survey_of(self, erasure: LoadedErasure) -> Survey:
        """Return the search of earlier rounds, or a new one if the erasure was asked for again."""
        row = erasure.row
        survey = self._surveys.get(row.key)
        if survey is None or survey.scope.at != row.at:
            survey = self._surveys[row.key] = Survey(self._host, row.empty_scope())
        survey.scope.add(*erasure.scope.parts)
        return survey

    async def _advance(self, group: _Surveyed, led_count: int) -> None:
        """Search for more parts, and erase the broker's data of each erasure that has them all.

        A running turn can still add to a conversation. So the erasing begins only if all nodes had
        stopped their work before this search began, and it finds nothing new. New parts are stored
        instead. That clears `quiet`, so that each node stops its work on them too.
        """
        search = self._search = self._search or Search(self._host, self._broker)
        await search.find([survey for _, survey in group], partial(self._report, group))
        complete = []
        for erasure, survey in group:
            survey.pages = erasure.row.pages
            if survey.scope.parts - erasure.scope.parts:
                await self._store_found(erasure, survey)
            elif erasure.is_quiet:
                complete.append((erasure, survey))
        rewriting = [erasure.row.key for erasure, _ in complete if erasure.row.held]
        if rewriting and len(complete) < led_count:
            self._rounds_waited.update(rewriting)
            if max(self._rounds_waited[key] for key in rewriting) <= GATHER_ROUNDS:
                return
        locked = (
            await self._store.lock([erasure.row for erasure, _ in complete]) if complete else ()
        )
        if ready := [
            (erasure, survey) for erasure, survey in complete if erasure.row.key in locked
        ]:
            await self._erase(ready, search.find_events)

    @property
    def _broker(self) -> SupportsErasure:
        broker = self._host.tasks.broker
        assert isinstance(broker, SupportsErasure), "`begin` has checked it"
        return broker

    async def _store_found(self, erasure: LoadedErasure, survey: Survey) -> None:
        row, scope = erasure.row, survey.scope
        pages = row.pages + await self._store.store_parts(row.id, scope.parts - erasure.scope.parts)
        found = partial(
            structs.replace, pages=pages, quiet=(), held=scope.held, searched=survey.searched
        )
        await self._store.change(row, lambda now: found(now).counting(scope))

    async def _report(self, group: _Surveyed) -> None:
        """Store how far a long search is, for the callers."""
        for erasure, survey in group:
            if survey.searched >= self._reported.get(erasure.row.key, 0) + REPORT_EVERY:
                self._reported[erasure.row.key] = survey.searched
                searched = partial(structs.replace, searched=survey.searched)
                await self._store.change(erasure.row, searched)

    async def _erase(
        self, group: _Surveyed, find_events: Callable[[Sequence[Survey]], Awaitable[None]]
    ) -> None:
        """Delete what the broker has, and then have each node erase its own files."""
        host, broker = self._host, self._broker
        surveys = [survey for _, survey in group]
        for erasure, survey in group:
            # List what stays first. It cannot be found again once the logs and events are gone.
            kept = await survey.kept()
            await self._store.change(erasure.row, partial(_with_kept, kept, survey.is_partial))
            for letter in await survey.letters():
                await host.tasks.broker.drop_dead_letter(letter.id)
        for eraser in host.erasers():
            await eraser.erase_together([survey.scope for survey in surveys])
        for handle in sorted({handle for survey in surveys for handle in survey.scope.seats}):
            for mailbox in (topics.inbox_of(handle), topics.reflect_of(handle)):
                await broker.erase_mail(mailbox, partial(_has_mail, surveys, handle))
        await find_events(surveys)  # the erasers have announced the ends of tasks
        positions = sorted({at for survey in surveys for at in survey.events})
        async for some in host.pace.batches(positions, len(positions)):
            await broker.erase_events(some)
        # Wait for the running nodes, and for those that are off but have files.
        pending = tuple(sorted(nodes_with_files(host.sessions()).union(await host.alive())))
        for erasure, _ in group:
            await self._store.change(erasure.row, lambda now: now.waiting_for(pending))


def _with_kept(kept: Sequence[Kept], is_partial: bool, row: Progress) -> Progress:
    return structs.replace(row.with_kept(kept), is_partial=is_partial)


def _has_mail(surveys: Sequence[Survey], handle: str, body: bytes) -> bool:
    message = mentions_in(body)
    return message is not None and any(one.is_erased(handle, message) for one in surveys)
