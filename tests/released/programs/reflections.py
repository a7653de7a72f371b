"""A host: `check=True`, and each form of `reflect` that returns an awaitable."""

import asyncio

from crewlet import Client, Node
from crewlet.company import parse_company
from crewlet.turn import Turn

COMPANY = parse_company("{name: Acme, retry: {attempts: 1}, roles: [{name: Dev}]}")


async def work(turn):
    return f"read {turn.events[0].body}"


async def main():
    rows = asyncio.Queue()
    failures = [ValueError("the table is locked")]

    async def audit(event):
        await rows.put(
            (event.value("turn", Turn, None).seat.handle, event.value("answer", str, ""))
        )

    async def flaky(event):
        if failures:  # it is tried again, although turns have one attempt
            raise failures.pop()
        await audit(event)

    def tasked(event):
        return asyncio.create_task(audit(event))

    def gathered(event):
        return asyncio.gather(audit(event), asyncio.sleep(0))

    def wrapped(event):
        return audit(event)

    for reflect in (flaky, tasked, gathered, wrapped):
        name = reflect.__name__
        async with Node(COMPANY, turn=work, reflect=reflect, data="data", web=False) as node:
            assert await node.request("dev", name, check=True) == f"read {name}"
            assert await asyncio.wait_for(rows.get(), 30) == ("dev", f"read {name}")
            answer = await asyncio.to_thread(Client("data").request, "dev", "more", check=True)
            assert await asyncio.wait_for(rows.get(), 30) == ("dev", answer)
    assert rows.empty()


asyncio.run(main())
