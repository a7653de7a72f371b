"""The time limits of a call, in virtual time."""

import asyncio

import pytest

from actors.system import run_virtual
from crewlet.agents.tools.caller import Caller
from crewlet.agents.tools.forms import CANCEL, Form
from crewlet.agents.tools.limits import Overdue
from crewlet.agents.tools.running_call import RunningCall


def working(*pauses_s):
    async def request(call):
        for pause_s in pauses_s:
            await asyncio.sleep(pause_s)
            await call.on_progress(1, None, None)
        return "done"

    return request


@pytest.mark.parametrize(
    ("pauses_s", "most_s", "at_s", "outcome"),
    [
        ([5] * 10, 600, 50, "done"),
        ([5, 9], 600, 13, "did not answer within 8 s (`timeout_s`)"),
        ([5] * 10, 22, 22, "did not finish within 22 s (`max_timeout_s`)"),
        ([7], 2, 7, "done"),
    ],
)
def test_progress_extends_the_limit_up_to_a_maximum(pauses_s, most_s, at_s, outcome):
    async def main():
        call, started = RunningCall(working(*pauses_s)), asyncio.get_running_loop().time()
        try:
            found = await call.wait(Caller(), 8, most_s)
        except Overdue as error:
            found = str(error)
        assert (found, round(asyncio.get_running_loop().time() - started)) == (outcome, at_s)
        await call.cancel()

    run_virtual(main)


def test_a_server_cannot_ask_without_end():
    async def request(call):
        asked = 0
        while await call.ask(Form(message="More?")) != CANCEL:
            asked += 1
        return asked

    async def main():
        assert await RunningCall(request).wait(Caller(answers=["yes"] * 99), 8, 8) == 10

    run_virtual(main)
