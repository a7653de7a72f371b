"""Runs an API request that has an `op_id` once, and gives each repeat the first answer.

A client may lose the answer to a request that changes something, such as the cancel of a task. It
then sends the request again with the same `op_id`, perhaps to another node.

A write to a state log needs this only if its answer has a secret, because the log itself recognises
a repeated operation id.
"""

import asyncio
import hashlib
import re
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from typing import Final

import msgspec
from msgspec import Struct, structs

from actors.admin import Refused
from actors.ports import Clock
from crewlet.broker.coordination.store import OWNERSHIP, Bucket, Store
from crewlet.broker.coordination.table import Row, StoreTable
from crewlet.company import Company
from crewlet.errors import StoreUnavailable
from crewlet.events.ids import named_id
from crewlet.framework.erasure import Eraser, TableIndex
from crewlet.storage.event_store.scope import Scope

POLL_S: Final = 0.1

_STRING: Final = re.compile(r'"(?:[^"\\]|\\.)*+"')
"""A JSON string, with its quotes."""

_HANDLE: Final = re.compile(r'"handle": ?"([^"]+)"')
"""Finds a seat that the company may no longer have."""

NO_EFFECT: Final = (2, 3)
"""The exit codes of refusals. After any other failure the act may have taken effect."""


class Attempt(Struct, frozen=True):
    """The stored state of the first request with an `op_id`.

    - `ends` is the time by which the act must have ended, or at which it did.
    - `answer` is the JSON that the act returned. It is None while the act runs, and after a failure
      that may have taken effect. It is empty if the answer was a secret, or has been erased.
    """

    ends: datetime
    answer: str | None = None


ACTS: Final = StoreTable(
    Bucket("acts", age_s=7 * 24 * 3600.0, log=OWNERSHIP), "{digest}", Attempt, erasure="redact"
)
"""The attempts. A key is the SHA-256 of the caller, the verb, the id and the arguments."""


class ActEraser(Eraser):
    """Blanks the stored answers that are about an erased conversation.

    The answer to a cancel or a retry quotes the task's answer or its error.
    """

    tables = (ACTS,)

    def __init__(self, store: Store, company: Callable[[], Company]) -> None:
        self._store = store
        self._company = company
        self._index = TableIndex("answers", ACTS, self._names_in)
        self.indexes = (self._index,)

    async def _names_in(self, row: Row[Attempt]) -> set[str]:
        """Return each text in the stored answer by which `_is_about` could match it."""
        answer = row.value.answer or ""
        found = _STRING.finditer(answer)
        texts = {_decoded(one[0]) for one in found if not answer.startswith(":", one.end())}
        handles = {*filter(self._company().seat, texts), *_HANDLE.findall(answer)}
        tasks = {named_id(handle, text) for handle in handles for text in texts}
        return texts | tasks | {text.partition("/")[2] for text in texts}

    async def erase(self, scope: Scope) -> None:
        for row in await self._index.rows_of(self._store, scope):
            if _is_about(row.value.answer or "", scope):
                await ACTS.redact(self._store, row.key, partial(structs.replace, answer=""))


def _is_about(answer: str, scope: Scope) -> bool:
    """Whether an answer names the scope's root, one of its messages or turns, or a task's id."""
    texts = set(map(_decoded, _STRING.findall(answer)))
    tasks = {named_id(handle, text) for handle in texts.intersection(scope.seats) for text in texts}
    if any(map(scope.is_root, texts)):
        return True
    return not (scope.messages.isdisjoint(texts | tasks) and scope.turns.isdisjoint(texts))


def _decoded(string: str) -> str:
    return msgspec.json.decode(string, type=str)


class Repeats:
    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock

    async def once(
        self, call: object, act: Callable[[], Awaitable[bytes]], *, within_s: float, secret: bool
    ) -> bytes:
        """Run `act` and return its answer, or return the stored answer if this is a repeat.

        - `call` identifies the request. It is any JSON value that only a repeat shares.
        - `within_s` is the longest that the act may take. A repeat waits that long for its answer.
        - `secret` says that the answer must not be stored, so a repeat is refused.

        Raises what `act` raises, Refused, and StoreUnavailable if the act has not run.
        """
        key = hashlib.sha256(msgspec.json.encode(call, order="sorted")).hexdigest()
        while True:
            attempt = Attempt(self._clock.now() + timedelta(seconds=within_s))
            if await ACTS.try_write(self._store, key, attempt):
                break
            if (answer := await self._answer_of(key, secret=secret)) is not None:
                return answer
        try:
            answer = await act()
        except Refused as refused:
            await self._store_outcome(
                key, None if refused.failure.exit in NO_EFFECT else self._finished_attempt(None)
            )
            raise
        await self._store_outcome(key, self._finished_attempt("" if secret else answer.decode()))
        return answer

    def _finished_attempt(self, answer: str | None) -> Attempt:
        return Attempt(self._clock.now(), answer)

    async def _store_outcome(self, key: str, attempt: Attempt | None) -> None:
        """Store how the act ended. With None, delete its row, so that a repeat runs it anew."""
        with suppress(StoreUnavailable):  # a repeat is then told that the outcome is not known
            if attempt is None:
                await ACTS.delete(self._store, key)
            else:
                await ACTS.put(self._store, key, attempt, check=False)

    async def _answer_of(self, key: str, *, secret: bool) -> bytes | None:
        """Wait for the first attempt and return its answer, or None if it was refused."""
        while (attempt := await ACTS.get(self._store, key)) is not None:
            if attempt.answer:
                return attempt.answer.encode()
            if attempt.answer is not None:
                gone = "secret cannot be shown again; make a new one"
                why = f"this was done already, and its {gone if secret else 'answer was erased'}"
                raise Refused("already_done", why, exit=3)
            if attempt.ends <= self._clock.now():
                why = "the first attempt may have taken effect; check before you repeat it"
                raise Refused("outcome_unknown", why, exit=3)
            await asyncio.sleep(POLL_S)
        return None
