"""A vendor's websocket and HTTP API without a network, so that a test needs no real time."""

import asyncio
import json
from contextlib import asynccontextmanager

import httpx2
from websockets.exceptions import ConnectionClosedOK

from crewlet.common import network


class Wire:
    """One connection. `sent` has what the client has sent."""

    def __init__(self, url):
        self.url = url
        self.sent = []
        self._frames = asyncio.Queue()

    async def tell(self, *frames):
        """A frame is JSON, a text, or an error that ends the connection; None closes it."""
        for frame in frames:
            self._frames.put_nowait(frame)
        await asyncio.sleep(0.01)

    async def send(self, text):
        self.sent.append(json.loads(text))

    async def recv(self):
        frame = await self._frames.get()
        if frame is None or isinstance(frame, Exception):
            raise frame or ConnectionClosedOK(None, None)
        return frame if isinstance(frame, str) else json.dumps(frame)

    async def __aiter__(self):
        while True:
            try:
                yield await self.recv()
            except ConnectionClosedOK:
                return


def wired(monkeypatch, module, answer):
    """Return the list that gets each connection of the module. `answer` serves the API."""
    wires = []

    @asynccontextmanager
    async def connect(url, **options):
        wires.append(Wire(url))
        yield wires[-1]

    monkeypatch.setattr(module.websockets, "connect", connect)
    monkeypatch.setattr(network.Route, "transport", lambda *_: httpx2.MockTransport(answer))
    return wires
