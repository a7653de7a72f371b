"""Request and reply on the in-memory broker. Every responder gets every request; none is stored."""

import asyncio
from collections.abc import Sequence

from actors.ports import TooLarge, Unavailable
from crewlet import topics
from crewlet.broker.port import Answer
from crewlet.broker.request_server import ReplyCollector, RequestServer
from crewlet.events.envelope import MAX_EVENT_BYTES


class MemoryServed:
    """One subscription of `serve`."""

    def __init__(self, registry: MemoryRequestReply, server: RequestServer) -> None:
        self.server = server
        self._registry = registry

    async def close(self) -> None:
        """Take no more requests, and wait for the replies in progress."""
        self._registry.forget(self)
        await self.server.close()

    def end(self) -> None:
        """Cancel the replies in progress, because the client has stopped."""
        self._registry.forget(self)
        self.server.end()


class MemoryRequestReply:
    """All responders, in the order of registration, and all requests that wait for replies."""

    def __init__(self) -> None:
        self._served: list[MemoryServed] = []
        # One future for each waiting request, which `cut` completes. The dict is an ordered set.
        self._requests: dict[asyncio.Future[None], None] = {}

    def serve(self, subject: str, answer: Answer) -> MemoryServed:
        served = MemoryServed(self, RequestServer(_checked_subject(subject), answer))
        self._served.append(served)
        return served

    def forget(self, served: MemoryServed) -> None:
        self._served = [one for one in self._served if one is not served]

    async def ask(
        self, subject: str, body: bytes, wanted: int, within_s: float, gone: asyncio.Future[None]
    ) -> Sequence[bytes]:
        """See `CompanyBroker.ask`. `gone` completes when the requesting client stops.

        With fewer replies than wanted it waits until the deadline, because on a network the number
        of responders is unknown.
        """
        name = _checked_subject(subject)
        _checked_size(body)
        responders = [one.server for one in self._served if one.server.subject == name]
        if wanted < 1 or not responders:
            return []
        answers = ReplyCollector(wanted)
        broker_down = asyncio.get_running_loop().create_future()
        self._requests[broker_down] = None
        try:
            for responder in responders:
                responder.put(body, lambda answer: answers.take(_checked_size(answer)))
            interrupted = not await answers.wait(within_s, broker_down, gone)
            if interrupted and broker_down.done():
                raise Unavailable("the broker went down before the request was answered")
        finally:
            self._requests.pop(broker_down, None)
        return answers.came

    def cut(self) -> None:
        """Fail the waiting requests, because the broker went down."""
        for request in self._requests:
            if not request.done():
                request.set_result(None)


def _checked_size(body: bytes) -> bytes:
    if len(body) > MAX_EVENT_BYTES:
        raise TooLarge(f"{len(body)} bytes: the limit is {MAX_EVENT_BYTES}")
    return bytes(body)


def _checked_subject(subject: str) -> str:
    if not topics.is_subject(subject):
        raise ValueError(f"{subject!r} is not a valid subject for a request")
    return subject
