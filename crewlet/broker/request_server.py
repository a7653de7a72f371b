"""Request and reply for any transport: serving requests and collecting replies."""

import asyncio
import contextvars
from collections import deque
from collections.abc import Callable
from typing import Final

import structlog

from actors.ports import BrokerError
from actors.tasks import Tasks
from crewlet.broker.port import Answer

log = structlog.get_logger(__name__)

Reply = Callable[[bytes], None]
"""Sends one reply. Raises a BrokerError if it cannot be sent."""

AT_A_TIME: Final = 64
"""How many requests of one subscription are handled concurrently."""

MAX_WAITING_REQUESTS: Final = 1024
"""How many requests may wait. More are dropped: the requester has a deadline and would no longer be
waiting for the reply."""


class RequestServer:
    """Serves one subject. Each request runs in its own asyncio task, so a slow one delays no
    other. The task has new context variables, as it would on another machine."""

    def __init__(self, subject: str, answer: Answer) -> None:
        self.subject = subject
        self._answer = answer
        self._waiting: deque[tuple[bytes, Reply]] = deque()
        self._running = Tasks()
        self.open = True

    def put(self, request: bytes, reply: Reply) -> None:
        """Handle a request now, or when a running one ends."""
        if not self.open:
            return
        if len(self._waiting) >= MAX_WAITING_REQUESTS:
            log.warning(
                "broker_question_dropped", subject=self.subject, waiting=MAX_WAITING_REQUESTS
            )
            return
        self._waiting.append((request, reply))
        self._begin()

    async def close(self) -> None:
        """Stop accepting, drop the waiting requests and wait for the running ones.

        A request handler may call this; it does not wait for itself.
        """
        self._stop_accepting()
        others = set(self._running) - {asyncio.current_task()}
        if others:
            await asyncio.wait(others)

    def end(self) -> None:
        """Stop accepting and cancel the running requests, whose replies cannot be sent now."""
        self._stop_accepting()
        self._running.cancel()

    def _stop_accepting(self) -> None:
        self.open = False
        self._waiting.clear()

    def _begin(self) -> None:
        while self._waiting and len(self._running) < AT_A_TIME:
            work = self._work(*self._waiting.popleft())
            task = self._running.start(work, context=contextvars.Context())
            task.add_done_callback(lambda _: self._begin())

    async def _work(self, request: bytes, reply: Reply) -> None:
        try:
            reply(await self._answer(request))
        except BrokerError as error:
            log.warning("broker_answer_unsent", subject=self.subject, error=str(error))
        except Exception:
            log.exception("broker_answer_failed", subject=self.subject)


class ReplyCollector:
    """Collects the replies to one request."""

    def __init__(self, expected_replies: int) -> None:
        self._wanted = expected_replies
        self._replies: list[bytes] = []
        self.over: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def take(self, answer: bytes) -> None:
        """Add a reply. Replies after the last wanted one are ignored."""
        if not self.over.done():
            self._replies.append(answer)
            if len(self._replies) >= self._wanted:
                self.end()

    def end(self) -> None:
        """Stop collecting."""
        if not self.over.done():
            self.over.set_result(None)

    @property
    def came(self) -> list[bytes]:
        """The replies so far, in the order of their arrival."""
        return list(self._replies)

    async def wait(self, within_s: float, *ends: asyncio.Future[None]) -> bool:
        """Wait until collection ends, one of `ends` is done or `within_s` passes. Return False only
        if one of `ends` interrupted the collection."""
        over = {self.over, *ends}
        await asyncio.wait(over, timeout=within_s, return_when=asyncio.FIRST_COMPLETED)
        return self.over.done() or not any(end.done() for end in ends)
