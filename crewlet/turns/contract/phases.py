"""Records the phases of a turn: their model rounds, tool calls and cost."""

import asyncio
import threading
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta
from typing import Any, Final, Protocol, Self

import msgspec
from msgspec import UNSET, Struct, structs

from actors.tasks import Tasks
from crewlet.common.redaction import redacted
from crewlet.errors import BudgetExhausted, TurnStopped
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import (
    AgentPhaseCompleted,
    AgentPhaseStarted,
    AgentTurnProgress,
    AuxiliarySpend,
)
from crewlet.events.phases import Refusal, Round, Spend, ToolUse, summed_by_model

MAX_LISTED: Final = 1000
"""An event lists this many rounds and tool calls, so that it fits the broker. Totals count all."""

MAX_NAME: Final = 200
MAX_REASON: Final = 500

_entered: ContextVar[Phase | None] = ContextVar("phase", default=None)
"""The innermost phase that the current task or thread has entered."""

_unfinished: Final = Tasks()


class PhaseRecorder(Protocol):
    """What a node does for the phases of one turn."""

    def now(self) -> datetime: ...

    def publish(self, event: Event) -> None:
        """Record the event in the background. Call it on the node's loop."""

    def announce(self, event: Event) -> None:
        """Send an event that is live only. Call it on the node's loop."""

    async def priced(self, made: Round) -> Round:
        """Fill in a missing cost."""

    async def charge(self, spend: Spend) -> None:
        """Count what is already spent in the seat's budgets, also if it passes a limit."""


class HasLoop(Protocol):
    @property
    def loop(self) -> asyncio.AbstractEventLoop: ...


class Phase:
    """One part of a turn. Enter it with `async with`, or with `with` in a threaded handler.

    Its methods may be called from any thread. Without a `recorder` it only counts. It joins
    `phases`, the list of its attempt, when it starts.
    """

    def __init__(
        self,
        name: str,
        *,
        auxiliary: bool,
        turn_id: str,
        handle: str,
        traceparent: str,
        phases: list[Phase],
        context: HasLoop | None,
        recorder: PhaseRecorder | None,
        conversation: str = "",
    ) -> None:
        if not isinstance(name, str) or not name.isprintable() or not 0 < len(name) <= MAX_NAME:
            raise ValueError(f"the name of a phase is one line of 1 to {MAX_NAME} characters")
        self.name = name
        self.auxiliary = auxiliary
        self.iteration = 0
        self.rounds: list[Round] = []
        self.tool_calls: list[ToolUse] = []
        self.trace = Trace.joined(traceparent)
        self.is_open = False
        self._turn_id = turn_id
        self._handle = handle
        self._conversation = conversation
        self._phases = phases
        self._context = context
        self._recorder = recorder
        self._started_at = self.now()
        self._uncharged: list[int] = []  # indexes of the rounds that no budget has counted yet
        self._lock = threading.Lock()
        self._error_kind = self._reason = ""
        self._refusal: Refusal | None = None
        self._outer: Phase | None = None

    @property
    def spend(self) -> Spend:
        return Spend.of(self.rounds, len(self.tool_calls))

    @property
    def tokens(self) -> int:
        """Input and output tokens so far."""
        return self.spend.tokens

    @property
    def cost_usd(self) -> float:
        """The cost so far, of the rounds whose price is known."""
        return self.spend.cost_usd

    def add_round(
        self,
        model: str = "",
        *,
        input_tokens: int = 0,
        output_tokens: int = 0,
        cached_tokens: int = 0,
        cache_write_tokens: int = 0,
        cost_usd: float | None = None,
        ms: float = 0.0,
        stop_reason: str = "",
        started_at: datetime | None = None,
    ) -> None:
        """Report a model request that has just ended. Raises ValueError for an invalid value.

        `input_tokens` includes the cached ones. Without `cost_usd`, the price of `model` is looked
        up. The round is charged to the seat's budgets when the phase ends.
        """
        made = Round(
            model=model,
            input_tokens=input_tokens,
            output_tokens=output_tokens,
            cached_tokens=cached_tokens,
            cache_write_tokens=cache_write_tokens,
            cost_usd=cost_usd,
            ms=ms,
            stop_reason=stop_reason,
            started_at=started_at,
        )
        self.append_round(made, charged=False)

    def append_round(self, made: Round, *, charged: bool) -> None:
        """Add a round. `charged` means that the budgets already count it."""
        made = self._checked(made)
        with self._lock:
            if not charged:
                self._uncharged.append(len(self.rounds))
            self.rounds.append(made)
            count = len(self.rounds)
        if self._recorder is not None and self._context and self.is_open and not self.auxiliary:
            with suppress(RuntimeError):  # a handler's thread has outlived the node's loop
                self._context.loop.call_soon_threadsafe(self._announce_round, count)

    def add_tool_call(
        self,
        name: str,
        *,
        ms: float = 0.0,
        failed: bool = False,
        started_at: datetime | None = None,
    ) -> None:
        """Report a tool call that has just ended."""
        name = name[:MAX_NAME]  # a model may invent any name
        use = ToolUse(
            name=name, ms=ms, failed=failed, started_at=started_at, round=len(self.rounds)
        )
        self.tool_calls.append(self._checked(use))

    def fail(self, kind: str, reason: str = "", *, category: str = "") -> None:
        """Mark the phase as failed; an empty `kind` undoes that.

        The kind `refusal` means that the model declined; `category` is the vendor's word for why.
        """
        self._error_kind, self._reason = _fit_for_event(kind), _fit_for_event(reason)
        self._refusal = (
            Refusal(_fit_for_event(category), self._reason) if kind == "refusal" else None
        )

    def now(self) -> datetime:
        return datetime.now(UTC) if self._recorder is None else self._recorder.now()

    def record(self, event_type: str, body: Callable[..., Struct], **fields: object) -> None:
        """Publish an event about this phase, in a span below it. Call it on the node's loop."""
        self._publish(event_type, body(**self._names(), **fields), self.trace.child(), self.now())

    async def __aenter__(self) -> Self:
        self._enter()
        self._announce()
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        self._leave(error)
        await uninterrupted(self._complete(self.now()))

    def __enter__(self) -> Self:
        if self._context is not None and asyncio._get_running_loop() is self._context.loop:
            raise RuntimeError("this would block the node's loop: write `async with turn.phase`")
        self._enter()
        if self._context is not None:
            self._context.loop.call_soon_threadsafe(self._announce)
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        self._leave(error)
        if self._context is not None and not (loop := self._context.loop).is_closed():
            asyncio.run_coroutine_threadsafe(self._complete(self.now()), loop).result()

    async def report_ended(self, started_at: datetime, ended_at: datetime) -> None:
        """Record a phase that was never entered, because it ran in another process."""
        self._register()
        self._started_at = started_at
        self._announce()
        await self._complete(ended_at)

    def _register(self) -> None:
        """Add the phase to its attempt's list, and number it from 1 as `iteration`."""
        if self.iteration:
            raise RuntimeError("a phase runs once: call `turn.phase` again")
        self._phases.append(self)
        self.iteration = self._phases.index(self) + 1

    def _enter(self) -> None:
        self._register()
        self._started_at = self.now()
        self.is_open = True
        self._outer = _entered.get()
        _entered.set(self)

    def _leave(self, error: BaseException | None) -> None:
        self.is_open = False
        _entered.set(self._outer)
        if error is not None and not self._error_kind:
            self.fail(*_failure(error))

    def _checked[S: (Round, ToolUse)](self, item: S) -> S:
        """Validate the values, and fill in the start time from the duration."""
        try:
            item = msgspec.convert(structs.asdict(item), type(item))
        except msgspec.ValidationError as error:
            raise ValueError(f"phase {self.name}: {error}") from None
        ms = round(item.ms, 1)
        started_at = item.started_at or self.now() - timedelta(milliseconds=ms)
        return structs.replace(item, ms=ms, started_at=in_utc(started_at))

    def _names(self) -> dict[str, Any]:
        """Return the fields that identify this phase in its events."""
        return {
            "turn_id": self._turn_id,
            "agent_role": self._handle,
            "phase": self.name,
            "iteration": self.iteration,
            "conversation_key": self._conversation,
        }

    def _announce(self) -> None:
        """Publish that the phase has started. An auxiliary phase has no such event."""
        if not self.auxiliary:
            summary = f"{self._handle}: phase {self.name} started"
            body = AgentPhaseStarted(**self._names(), summary=summary)
            self._publish(types.AGENT_PHASE_STARTED, body, self.trace, self._started_at)

    def _announce_round(self, count: int) -> None:
        if self._recorder is not None:
            made = self.rounds[count - 1]
            spend = Spend.of([made])
            summary = f"{self._handle}: round {count} of {self.name}, {spend}"
            body = AgentTurnProgress(
                **self._names(), round=count, model=made.model, spend=spend, summary=summary
            )
            self._recorder.announce(
                Event.new(body.TYPE, at=self.now(), trace=self.trace, body=body)
            )

    async def _complete(self, ended_at: datetime) -> None:
        """Price and charge the rounds that the handler reported, and publish the phase."""
        if self._recorder is None:
            return
        if reported := tuple(self._uncharged):
            for index in reported:
                self.rounds[index] = await self._recorder.priced(self.rounds[index])
            await self._recorder.charge(Spend.of(self.rounds[index] for index in reported))
        duration_s = max(0.0, (ended_at - self._started_at).total_seconds())
        if not self.auxiliary:
            body = self._completed(duration_s)
            self._publish(types.AGENT_PHASE_COMPLETED, body, self.trace, ended_at)
        elif self.rounds:
            self._publish(types.AUXILIARY_SPEND, self._spent(duration_s), self.trace, ended_at)

    def _completed(self, duration_s: float) -> AgentPhaseCompleted:
        spend = self.spend
        ended = f"failed ({self._error_kind})" if self._error_kind else "completed"
        parts = (f"phase {self.name} {ended} after {duration_s:.1f} s", str(spend), self._reason)
        return AgentPhaseCompleted(
            **self._names(),
            started_at=self._started_at,
            duration_s=duration_s,
            rounds=self._listed_rounds(),
            tool_calls=tuple(self.tool_calls[:MAX_LISTED]),
            spend=spend,
            failed=bool(self._error_kind),
            error_kind=self._error_kind,
            reason=self._reason,
            refusal=self._refusal or UNSET,
            summary=f"{self._handle}: {', '.join(filter(None, parts))}",
        )

    def _spent(self, duration_s: float) -> AuxiliarySpend:
        handle = self._handle
        spend = self.spend
        return AuxiliarySpend(
            turn_id=self._turn_id,
            agent_role=handle,
            conversation_key=self._conversation,
            purpose=self.name,
            started_at=self._started_at,
            duration_s=duration_s,
            rounds=self._listed_rounds(),
            spend=spend,
            summary=f"{handle}: {self.name} used {spend}",
        )

    def _listed_rounds(self) -> tuple[Round, ...]:
        """Return at most MAX_LISTED rounds for an event.

        The commands `spend` and `usage` add up the listed rounds. So the rounds that do not fit are
        not dropped, but summed into one entry for each model.
        """
        if len(self.rounds) <= MAX_LISTED:
            return tuple(self.rounds)
        single = max(0, MAX_LISTED - len(summed_by_model(self.rounds)))
        return (*self.rounds[:single], *summed_by_model(self.rounds[single:]))[:MAX_LISTED]

    def _publish(self, event_type: str, body: Struct, trace: Trace, at: datetime) -> None:
        if self._recorder is not None:
            self._recorder.publish(Event.new(event_type, at=at, trace=trace, body=body))


def innermost(phases: Iterable[Phase]) -> Phase | None:
    """Return the open phase that the caller runs in, or else the latest open one."""
    running = [one for one in phases if one.is_open]
    entered = _entered.get()
    return entered if entered in running else running[-1] if running else None


async def uninterrupted(work: Coroutine[Any, Any, None]) -> None:
    """Run `work` to its end, also if the caller is cancelled meanwhile."""
    await asyncio.shield(_unfinished.start(work))


def in_utc(at: datetime) -> datetime:
    """A time without an offset is taken as UTC, as in the event envelope."""
    with suppress(OverflowError):
        return at.astimezone(UTC) if at.tzinfo else at.replace(tzinfo=UTC)
    return at


def _failure(error: BaseException) -> tuple[str, str]:
    """Return the error kind and the reason of a phase that ended with an exception."""
    if isinstance(error, asyncio.CancelledError):
        return "cancelled", "the turn timed out or its node stopped"
    if isinstance(error, TurnStopped):
        return "stopped", str(error)
    if isinstance(error, BudgetExhausted):
        return "budget_exhausted", str(error)
    return "exception", f"{type(error).__name__}: {error}"


def _fit_for_event(text: str) -> str:
    """Make a text fit for an event: short, without known secrets and without surrogates."""
    return redacted(text).encode("utf-8", "replace").decode()[:MAX_REASON]
