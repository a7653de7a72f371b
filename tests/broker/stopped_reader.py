"""A process that fetches from a shared mailbox until a test stops it. Arguments: URL PASSWORD."""

import asyncio
import sys

from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.server.embedded import USER
from tests.broker.real import shared


async def main() -> None:
    url, password = sys.argv[1:]
    client = JetStreamBroker(Address((url,), user=USER, password=password))
    await client.start()
    attachment = await client.attach(shared(), 0)
    print("ready", flush=True)
    await client.fetch(attachment, 5, 300.0)


if __name__ == "__main__":
    asyncio.run(main())
