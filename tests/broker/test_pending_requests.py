"""What the requests of a connection learn when it breaks or is silent."""

import asyncio

import pytest

from actors.ports import Unavailable
from actors.system import run_virtual
from crewlet.broker.jetstream.wire.connection import PendingRequests


def test_each_request_gets_an_error_of_its_own():
    async def play():
        pending = PendingRequests()
        answers = [pending.new(token, token.encode()).answer for token in "ab"]
        pending.fail(Unavailable("broke"))
        return await asyncio.gather(*answers, return_exceptions=True)

    first, second = asyncio.run(play())
    assert repr(first) == repr(second) == "Unavailable('broke')"
    assert first is not second


def test_each_request_fails_at_its_own_deadline_and_is_withdrawn():
    async def play():
        now = asyncio.get_running_loop().time
        began, withdrawn = now(), {}
        pending = PendingRequests(lambda sent: withdrawn.update({sent: now() - began}))
        slow = pending.new("slow", b"slow", 5).answer
        quick = pending.new("quick", b"quick", 2).answer
        pending.new("answered", b"answered", 1)
        pending.forget("answered")
        errors = await asyncio.gather(slow, quick, return_exceptions=True)
        assert [str(one)[-5:] for one in errors] == ["5.0 s", "2.0 s"]
        queued = pending.new("queued", b"queued", 1)
        pending.fail(Unavailable("broke"), [queued.sent])
        with pytest.raises(Unavailable, match="did not answer"):
            await queued.answer
        assert withdrawn == pytest.approx({b"quick": 2, b"slow": 5, b"queued": 6})

    run_virtual(play)
