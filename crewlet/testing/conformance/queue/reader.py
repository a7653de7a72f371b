"""The handler of a case: it records its calls and returns scripted outcomes."""

import asyncio
import itertools
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Final

from actors.delivery import Outcome
from crewlet.broker.queue import Batch
from crewlet.events import Event, Trace
from crewlet.testing.conformance.harness import SOON_S

type ScriptedOutcome = Outcome | Exception | None
"""What a scripted call does: it returns the outcome, or raises the exception."""

BEGIN: Final = datetime(2026, 3, 1, tzinfo=UTC)
_seconds = itertools.count(1_000)


def event(topic: str, name: str, *, key: str = "", at: float | None = None) -> Event:
    """An event whose id is derived from topic and name, so that a case can publish it twice. Its
    timestamp counts up unless `at` (seconds) is given."""
    after_s = next(_seconds) if at is None else at
    return Event.new(
        "conformance_event",
        id=f"{topic}/{name}",
        at=BEGIN + timedelta(seconds=after_s),
        trace=Trace.root(),
        payload={"name": name, "key": key},
    )


def name_of(event: Event) -> str:
    return event.extra("name", str, "")


def key_of(event: Event) -> str:
    return event.extra("key", str, "")


class Reader:
    """A handler. `script` lists, by event name, the outcomes of successive deliveries. All other
    calls are acknowledged."""

    def __init__(self, script: Mapping[str, Sequence[ScriptedOutcome]] | None = None) -> None:
        self.calls: list[Batch] = []
        self.ended = 0
        self.at: list[float] = []
        self._script = {name: list(outcomes) for name, outcomes in (script or {}).items()}
        self._held: dict[str, asyncio.Event] = {}
        self._changed = asyncio.Event()

    async def __call__(self, batch: Batch) -> Outcome | None:
        self.calls.append(batch)
        self.at.append(asyncio.get_running_loop().time())
        self._changed.set()
        try:
            for one in batch.events:
                if held := self._held.get(name_of(one)):
                    await held.wait()
            return self._scripted_outcome(batch)
        finally:
            self.ended += 1
            self._changed.set()

    def _scripted_outcome(self, batch: Batch) -> Outcome | None:
        for event in batch.events:
            script = self._script.get(name_of(event))
            if script:
                outcome = script.pop(0)
                if isinstance(outcome, Exception):
                    raise outcome
                return outcome
        return None

    # -- control ------------------------------------------------------------------------

    def hold(self, name: str) -> None:
        """Block a call with this event until `release`."""
        self._held[name] = asyncio.Event()

    def release(self, name: str) -> None:
        self._held.pop(name).set()

    # -- observations -------------------------------------------------------------------

    @property
    def batches(self) -> list[list[str]]:
        """The event names of each call."""
        return [[name_of(one) for one in batch.events] for batch in self.calls]

    @property
    def names(self) -> list[str]:
        return [name for names in self.batches for name in names]

    def headrooms(self, name: str) -> list[int | None]:
        """This event's headroom in each of its calls."""
        return [
            batch.headrooms[one.id]
            for batch in self.calls
            for one in batch.events
            if name_of(one) == name
        ]

    async def until(self, *names: str) -> None:
        """Wait until each name has been passed to the handler as often as it is listed here."""
        received = [name_of(one) for batch in self.calls for one in batch.events]
        async with _deadline(f"{names} came"):
            while not all(received.count(name) >= names.count(name) for name in names):
                await self._next_change()
                received = [name_of(one) for batch in self.calls for one in batch.events]

    async def until_ended(self, number: int) -> None:
        """Wait until `number` calls have ended."""
        async with _deadline(f"{number} ends"):
            while self.ended < number:
                await self._next_change()

    async def _next_change(self) -> None:
        self._changed.clear()
        await self._changed.wait()


class _deadline:
    """A deadline whose error names what it waited for."""

    def __init__(self, what: str) -> None:
        self._what = what
        self._timeout = asyncio.timeout(SOON_S)

    async def __aenter__(self) -> None:
        await self._timeout.__aenter__()

    async def __aexit__(self, *raised: object) -> None:
        try:
            await self._timeout.__aexit__(*raised)  # type: ignore[arg-type]
        except TimeoutError:
            raise AssertionError(f"waited {SOON_S:.0f} s in vain: {self._what}") from None
