"""What the requests of a connection learn when it breaks."""

import asyncio

from actors.ports import Unavailable
from crewlet.broker.jetstream.connection import PendingRequests


def test_each_request_gets_an_error_of_its_own():
    async def play():
        pending = PendingRequests()
        answers = [pending.new(token, token.encode()).answer for token in "ab"]
        pending.fail(Unavailable("broke"))
        return await asyncio.gather(*answers, return_exceptions=True)

    first, second = asyncio.run(play())
    assert repr(first) == repr(second) == "Unavailable('broke')"
    assert first is not second
