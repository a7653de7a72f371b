"""Request and reply between nodes over plain NATS. Nothing is stored."""

import asyncio
from collections.abc import Sequence
from typing import Final

from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.subscription import NatsMessage, Subscriber, status
from crewlet.broker.port import Answer
from crewlet.broker.request_server import ReplyCollector, RequestServer

SUBSCRIBE_TIMEOUT_S: Final = 5.0
"""How long `serve` waits for the server to confirm the subscription."""

CANCEL_WAIT_S: Final = 0.5
"""How long a stopping client waits for the replies that it has cancelled."""

ROOT: Final = "_ASK"
"""The first segment of each request's subject. No topic's namespace has capital letters, so no
stream covers and stores a request."""


class RequestReply:
    """The requests that one client sends and serves."""

    def __init__(self, connection: NatsConnection) -> None:
        self._connection = connection
        self._served: set[ServedSubject] = set()

    async def serve(self, subject: str, answer: Answer) -> ServedSubject:
        """Serve a subject, across reconnects. The server has the subscription when this returns."""
        served = ServedSubject(self, RequestServer(subject, answer))
        served.subscriber = self._connection.add_subscriber(_wire_subject(subject), served.heard)
        try:
            if not await self._connection.confirm(SUBSCRIBE_TIMEOUT_S):
                raise Unavailable("the broker did not take the subscription; try again")
        except BaseException:
            self._connection.drop(served.subscriber)
            raise
        self._served.add(served)
        return served

    async def ask(
        self, subject: str, body: bytes, *, wanted: int, within_s: float
    ) -> Sequence[bytes]:
        """See `CompanyBroker.ask`. A lost connection ends the request, because no reply could
        arrive."""
        name = _wire_subject(subject)
        self._connection.check_live()
        if not self._connection.connected:
            raise Unavailable("the broker is not connected: the request was not sent")
        if wanted < 1:
            return []
        answers = ReplyCollector(wanted)
        lost = self._connection.lost()

        def heard(message: NatsMessage) -> None:
            if status(message) == "503":  # no responders: no node serves the subject
                answers.end()
            else:
                answers.take(message.data)

        inbox = self._connection.new_inbox()
        subscriber = self._connection.add_subscriber(inbox, heard)
        try:
            self._connection.send(name, body, inbox)
            stayed_connected = await answers.wait(within_s, lost)
        finally:
            self._connection.drop(subscriber)
        self._connection.check_live()
        if not stayed_connected:
            raise Unavailable("the connection broke before the question was answered")
        return answers.came

    async def end(self) -> None:
        """Cancel the replies under way, within `CANCEL_WAIT_S`. Called when the client stops."""
        served = self._served
        self._served = set()
        closing = [asyncio.create_task(one.end()) for one in served]
        if closing:
            await asyncio.wait(closing, timeout=CANCEL_WAIT_S)

    def reply(self, inbox: str, answer: bytes) -> None:
        """Send a reply, or raise if disconnected: after a reconnect it would come too late."""
        if not self._connection.connected:
            raise Unavailable("the broker is not connected")
        self._connection.send(inbox, answer)

    def drop(self, served: ServedSubject) -> None:
        self._served.discard(served)
        if served.subscriber is not None:
            self._connection.drop(served.subscriber)


class ServedSubject:
    """One subscription of `serve`."""

    def __init__(self, requests: RequestReply, server: RequestServer) -> None:
        self._requests = requests
        self._server = server
        self.subscriber: Subscriber | None = None

    def heard(self, message: NatsMessage) -> None:
        """Take a request; called inside the read loop."""
        inbox = message.reply
        if inbox:
            self._server.put(message.data, lambda answer: self._requests.reply(inbox, answer))

    async def close(self) -> None:
        """Take no further requests, and wait until those under way are answered."""
        self._requests.drop(self)
        await self._server.close()

    async def end(self) -> None:
        """Take no further requests, and cancel those under way."""
        self._requests.drop(self)
        self._server.end()
        await self._server.close()


def _wire_subject(subject: str) -> str:
    if not topics.is_subject(subject):
        raise ValueError(f"{subject!r} is no subject to ask on")
    return f"{ROOT}.{subject}"
