"""A hold leaves nothing in the session of a real program.

CREWLET_TRIES sets the number of tries. With `-s`, each case prints its counts.
"""

# ruff: noqa: F811 - fixtures of other modules
import json
import os
from itertools import count

import httpx2
import pytest

from tests.agents.programs.company import Company, running, until
from tests.agents.workspaces.conftest import origin, person  # noqa: F401
from tests.doubles import Failure
from tests.real.test_detached_runs import over_acp
from tests.real.test_programs import WITHIN_S, answer, in_loop, model, name, start  # noqa: F401
from tests.real.vendor_server import call

pytestmark = pytest.mark.certifies(2000)

TRIES = int(os.environ.get("CREWLET_TRIES", "2"))
TASK = "Mend the parser. " + "It fails on this line. " * 100
REFUSALS = {
    "credit": Failure(400, "Your credit balance is too low to access the API."),
    "429": Failure(429, "Slow down"),
    "key": Failure(401, "invalid key"),
}


class Night:
    """Dev's turns, one after the other."""

    def __init__(self, acme, model):
        self.acme = acme
        self.model = model
        self._turns = count(1)

    async def ended(self):
        return await answer(self.acme, next(self._turns))

    async def request_for(self, issue, text, reply="done"):
        self.model.script = [reply]
        await self.acme.comment(issue, text)
        assert await self.ended() == reply
        return self.model.seen[-1]

    async def request_after_hold(self, issue, refuse, tries=TRIES, steps=()):
        self.model.script = [*steps, "done"]
        self.model.refuse = refuse
        await self.acme.comment(issue, TASK)
        for left in reversed(range(tries)):
            assert await self.ended() in ("misconfigured", "unavailable")
            holds = await until(lambda: self.acme.node.holds_of("dev"), WITHIN_S)
            if not left:
                self.model.refuse = lambda asked: None
            await self.acme.ask("seat.release", handle="dev", reason=holds[0])
        assert await self.ended() == "done"
        return self.model.seen[-1]


@pytest.fixture
def seat(origin):
    rules = "seq -f 'Rule %g: indent with seven spaces.' 230 > AGENTS.md"  # 8 KB
    person(origin, f"{rules}; git add .; git commit -m Rules; git push")
    return {"workspace": {"repo": str(origin), "sandbox": "off"}, "board": {"write": []}}


def copies(asked, *texts):
    return [json.dumps(asked.body).count(text) for text in texts]


@pytest.mark.parametrize("turn", ["first", "follow_up"])
@pytest.mark.parametrize("cause", REFUSALS)
@in_loop
async def test_a_hold_does_not_grow_the_next_request(start, seat, name, model, cause, turn):
    earlier = ["the first question", "the first answer"] if turn == "follow_up" else []
    async with start(**seat) as acme:
        night = Night(acme, model)
        for issue in (7, 8) if earlier else ():
            await night.request_for(issue, *earlier)
        free = await night.request_for(7, TASK)
        held = await night.request_after_hold(8, lambda asked: REFUSALS[cause])
        later = await night.request_for(8, "Thanks")
    print(f"\n{name} {cause} {turn}: {TRIES} tries, {held.tokens} tokens, {free.tokens} without")
    assert held.tokens <= 1.1 * free.tokens
    for asked in (held, later):
        assert set(copies(asked, "Mend the parser", "Your goal: Fix bugs", *earlier)) == {1}
    said = [one["text"] for one in later.messages if one["role"] == "assistant"]
    assert list(filter(None, said)) == [*earlier[1:], "done"]


@in_loop
async def test_a_hold_in_the_middle_of_the_work_repeats_no_prompt(start, seat, name, model):
    def after_the_step(asked):
        return REFUSALS["credit"] if model.script == ["done"] else None

    async with start(**seat) as acme:
        night = Night(acme, model)
        await night.request_for(7, "the first question", "the first answer")
        step = call("board__comments", text="a paid step")
        held = await night.request_after_hold(7, after_the_step, steps=[step])
    assert copies(held, "the first answer", "Mend the parser", "Your goal: Fix bugs") == [1, 1, 1]
    assert copies(held, "a paid step") == [1]


@pytest.mark.parametrize("name", ["claude"])
@in_loop
async def test_an_error_inside_a_stream_is_no_answer(start, seat, name, model):
    usage = {"input_tokens": 1000, "output_tokens": 1}
    events = [
        {"type": "message_start", "message": {"usage": usage}},
        {"type": "error", "error": {"type": "overloaded_error", "message": "Overloaded"}},
    ]
    text = "".join(f"event: {one['type']}\ndata: {json.dumps(one)}\n\n" for one in events)

    def overloaded(asked):
        if not asked.body.get("stream"):
            return Failure(529, "Overloaded")
        return httpx2.Response(200, headers={"content-type": "text/event-stream"}, content=text)

    async with start(**seat) as acme:
        held = await Night(acme, model).request_after_hold(7, overloaded)
    assert copies(held, "Mend the parser") == [1]


@in_loop
async def test_an_acp_agent_is_not_sent_the_task_with_each_try(model, seat, tmp_path):
    async with running(Company(tmp_path, over_acp(model.url), **seat)) as acme:
        night = Night(acme, model)
        await night.request_for(7, "the first question", "the first answer")
        held = await night.request_after_hold(7, lambda asked: REFUSALS["key"], steps=["OK"])
    assert sum(copies(asked, "Mend the parser") != [0] for asked in model.seen) == 2
    assert copies(held, "the first answer") == [1]
