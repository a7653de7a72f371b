"""Finds the values of a wait, or begins it: stores its deadline, and asks its colleagues.

A handler waits with `turn.wait`, `turn.sleep` or `turn.consult`. Each value is a row that any node
may write, and whose first writer wins. So a signal and the time-out of its wait cannot both count.

A consult has one value for each colleague, by handle. A signal or a sleep has one, under the key
"". A time-out, or a colleague who cannot be asked, gives the value NONE.
"""

import asyncio
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from functools import partial
from typing import Protocol

import msgspec
from msgspec import Struct, structs

from crewlet.broker.coordination.plain_archive import archive_of
from crewlet.broker.coordination.store import Store
from crewlet.common.task_status import Wait
from crewlet.errors import AskRefused
from crewlet.turns.contract.step import NONE
from crewlet.turns.contract.turn import Suspend
from crewlet.turns.contract.waits import ConsultRefused, OpenWait, WaitRequest
from crewlet.turns.durable.journal import Journal
from crewlet.turns.durable.rows import (
    STEPS,
    StoredStep,
    TaskSteps,
    add_row,
    add_signal,
    for_each,
    signal_key,
)


class Waits(Suspend, frozen=True, kw_only=True, tag="waits"):
    """The outcome of an attempt that waits. The node creates it; handlers do not.

    `event_key` is the key of the row with the turn's event.
    """

    waits: tuple[OpenWait, ...]
    event_key: str


class _Start(Struct, frozen=True, omit_defaults=True):
    """The value of the row `NAME.waits`. `message` is the id of the message whose turn wrote it."""

    until: datetime | None = None
    colleagues: tuple[str, ...] = ()
    message: str = ""


class Colleagues(Protocol):
    """The part of `NodeTurnContext` that a consult uses."""

    def refusal(self, handle: str, question: str) -> str:
        """Return why the question may not be asked, or ''."""

    async def consult(self, handle: str, question: str, name: str, key: str) -> None:
        """Ask once, however often it is called. The answer becomes the row `key`."""


async def values_of(
    journal: Journal, steps: TaskSteps, request: WaitRequest, colleagues: Colleagues | None
) -> Mapping[str, bytes] | OpenWait:
    """Return the wait's values, or else what it lacks. Without `colleagues` it only reads."""
    if request.kind == "consult":
        return await _answers(journal, steps, request, colleagues)
    name = request.name
    is_signal = request.kind == "signal"
    key = _value_key(steps, request)
    found = steps.known(key)
    if found is None and (is_signal or key in steps.keys):
        found = await journal.retried(partial(steps.find, key), name)
    if found is not None:
        return {"": found.value}
    if request.seconds is None or colleagues is None:
        return OpenWait(Wait(request.kind, name), (key,))
    until = journal.clock.now() + timedelta(seconds=request.seconds)
    until = (await _start(journal, steps, name, _Start(until))).until or until
    if journal.clock.now() < until:
        return OpenWait(Wait(request.kind, name, until), (key,))
    if not is_signal:
        slept = journal.row(steps, name, kind="sleep", duration_s=request.seconds)
        return {"": (await journal.add(steps, key, slept, NONE)).value}
    timed_out = StoredStep(journal.row(steps, name, kind="timeout", since=steps.since), NONE)
    first = await journal.retried(partial(add_signal, steps.store, key, timed_out), name)
    return {"": steps.remember(key, first).value}


def _value_key(steps: TaskSteps, request: WaitRequest) -> str:
    """The key of the row that ends a sleep, or a wait for a signal."""
    if request.kind == "signal":
        return signal_key(steps.handle, steps.task, request.name)
    return f"{steps.key_of(request.name)}.slept"


async def ended_at(steps: TaskSteps, request: WaitRequest, count: int) -> datetime | None:
    """Return when a wait got the last of its `count` values. Raises StoreUnavailable."""
    if request.kind == "consult":
        keys = [f"{steps.key_of(request.name)}.answer-{at}" for at in range(count)]
        return max([(await steps.read(key)).row.at for key in keys], default=None)
    stored_at = (await steps.read(_value_key(steps, request))).row.at
    # The row of a time limit is written only when an attempt finds that it has passed.
    return min(stored_at, await deadline_of(steps, request.name) or stored_at)


async def _start(journal: Journal, steps: TaskSteps, name: str, new: _Start) -> _Start:
    """Return the wait's start as an earlier attempt has stored it, or else store the `new` one."""
    key = f"{steps.key_of(name)}.waits"
    if key in steps.keys:
        stored = await journal.read(steps, key, name)
    else:
        journal.check(name, steps.count)
        stored = await journal.add(steps, key, journal.row(steps, name), msgspec.json.encode(new))
    return msgspec.json.decode(stored.value, type=_Start)


async def _answers(
    journal: Journal, steps: TaskSteps, request: WaitRequest, colleagues: Colleagues | None
) -> Mapping[str, bytes] | OpenWait:
    name = request.name
    base = steps.key_of(name)
    is_new = f"{base}.waits" not in steps.keys
    if not request.questions:
        return {}
    if is_new and colleagues is None:
        return OpenWait(Wait("consult", name), (base,))
    if is_new and colleagues is not None:
        refusals = (colleagues.refusal(*pair) for pair in request.questions.items())
        if why := next(filter(None, refusals), ""):
            raise ConsultRefused(f"the consult {name!r} is refused: {why}")
    new = _Start(colleagues=tuple(request.questions), message=journal.message_id)
    start = await _start(journal, steps, name, new)
    keys = {f"{base}.answer-{at}": handle for at, handle in enumerate(start.colleagues)}
    if not is_new and (unseen := [key for key in keys if key not in steps.keys]):
        steps.keys |= await journal.retried(partial(stored_among, steps.store, unseen), name)

    async def ask(key: str) -> None:
        assert colleagues is not None
        try:
            await colleagues.consult(keys[key], request.questions.get(keys[key], ""), name, key)
        except AskRefused:  # the seat has left the company since the check, or has no mailbox
            no_answer = StoredStep(journal.row(steps, f"{name}: {keys[key]}", kind="answer"), NONE)
            steps.remember(key, await add_row(steps.store, key, no_answer, None))

    # A turn ends only after it has asked each question. So only its own retry must ask again.
    if colleagues is not None and start.message == journal.message_id:
        unasked = [key for key in keys if key not in steps.keys]
        await asyncio.shield(journal.retried(partial(for_each, ask, unasked), name))
    if lacking := tuple(key for key in keys if key not in steps.keys):
        return OpenWait(Wait("consult", name, None, tuple(map(keys.__getitem__, lacking))), lacking)
    if unread := [key for key in keys if steps.known(key) is None]:
        await journal.retried(partial(for_each, steps.read, unread), name)
    return {handle: (await steps.read(key)).value for key, handle in keys.items()}


async def stored_among(store: Store, keys: Sequence[str]) -> set[str]:
    """Return those of one wait's keys that have a row. Raises StoreUnavailable."""
    if len(keys) == 1:
        return set(keys) if await store.get(STEPS.bucket, keys[0]) else set()
    prefix = f"{keys[0].rpartition('.')[0]}."
    return set(await archive_of(store).names(STEPS.bucket, prefix)).intersection(keys)


async def open_answers(steps: TaskSteps) -> list[str]:
    """Return the keys of the answers that the task's consults lack. Raises StoreUnavailable."""
    starts = sorted(key for key in steps.keys if key.endswith(".waits"))
    lacking = []
    for key, stored in zip(starts, await for_each(steps.read, starts), strict=True):
        count = len(msgspec.json.decode(stored.value, type=_Start).colleagues)
        answers = (f"{key.removesuffix('.waits')}.answer-{at}" for at in range(count))
        lacking += [answer for answer in answers if answer not in steps.keys]
    return lacking


async def deadline_of(steps: TaskSteps, name: str) -> datetime | None:
    """Return when the task's wait `name` times out, if it has begun. Raises StoreUnavailable."""
    if (key := f"{steps.key_of(name)}.waits") not in steps.keys:
        return None
    return msgspec.json.decode((await steps.read(key)).value, type=_Start).until


def still_open(one: OpenWait, lacking: set[str]) -> Wait:
    """Return the wait with only those colleagues whose answers are still `lacking`."""
    pairs = zip(one.wait.colleagues, one.keys, strict=False)
    return structs.replace(one.wait, colleagues=tuple(who for who, key in pairs if key in lacking))
