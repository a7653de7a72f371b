"""A client of the live stream without a network."""

import asyncio
import contextlib

import msgspec

from actors.admin import Refused


async def query(verb, args):
    if verb == "slow":
        await asyncio.sleep(5)
    elif verb != "echo":
        raise Refused("unknown_verb", f"no verb {verb}")
    return msgspec.json.encode(args)


class Client:
    """An accepted socket. While `reading` is clear, a write to it waits."""

    def __init__(self):
        self.texts, self.frames, self.times = [], [], []
        self.reading = asyncio.Event()
        self.reading.set()
        self.incoming = asyncio.Queue()
        self.served = self.code = None

    async def send_text(self, data):
        await self.reading.wait()
        self.texts.append(data)
        self.frames.append(msgspec.json.decode(data))
        self.times.append(asyncio.get_running_loop().time())

    async def receive(self):
        return await self.incoming.get()

    async def close(self, code):
        self.code = code

    def say(self, text):
        self.incoming.put_nowait({"type": "websocket.receive", "text": text})

    def of(self, kind):
        return [frame for frame in self.frames if frame["type"] == kind]

    def latest(self, key):
        return next(frame[key] for frame in reversed(self.frames) if key in frame)

    def seat(self, handle):
        seats = (seat for frame in reversed(self.frames) for seat in frame.get("seats", ()))
        return next(seat for seat in seats if seat["handle"] == handle)


@contextlib.asynccontextmanager
async def connected(node):
    """Yield a client that has its first snapshot."""
    client = Client()
    client.served = asyncio.create_task(node.live.serve(client, query))
    try:
        async with asyncio.timeout(10):
            while not client.frames:
                await asyncio.sleep(0.05)
        yield client
    finally:
        client.incoming.put_nowait({"type": "websocket.disconnect"})
        await client.served
