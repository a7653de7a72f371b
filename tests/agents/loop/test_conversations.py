"""Random conversations against the vendors' doubles, which must accept every request."""

import asyncio
import itertools
import random
from collections import Counter
from contextlib import suppress

import pytest
from msgspec import structs

from actors.admin import Refused
from crewlet import topics
from crewlet.agents.conversation.compaction import SUMMARISE
from crewlet.events import Event, Trace, types
from crewlet.events.bodies import TaskAssigned
from crewlet.turn import Ack
from tests.agents.loop.rig import MODELS, TOOLS, Rig
from tests.doubles import Answer, Failure, Vendor

pytestmark = [pytest.mark.slow, pytest.mark.certifies(313, 334)]

CONTEXT_TOKENS = 9000

TOOL_LISTS = [
    TOOLS,
    TOOLS[1:],
    [*TOOLS, structs.replace(TOOLS[1], name="peek", server="s", instructions="Peek first.")],
]


class Script:
    """A random model. Each of its calls has a new number, so an equal call is a repeated one."""

    def __init__(self, rng: random.Random) -> None:
        self.rng, self.numbers = rng, itertools.count()

    def __call__(self, asked):
        rng = self.rng
        if rng.random() < 0.1:
            return Failure(503, "overloaded")
        if asked.system == SUMMARISE:
            return "a summary"
        calls = [self.call() for _ in range(rng.randint(1, 3))]
        answers = {
            "calls": Answer(rng.choice(["", "Let me see."]), calls),
            "reply": Answer(calls=[*calls[1:], ("reply", {"text": "done"})]),
            "text": Answer("done"),
            "empty": Answer(""),
            "cut": Answer("half", calls[1:], cut=True),
        }
        (answer,) = rng.choices(list(answers.values()), [14, 2, 1, 1, 0.5])
        answer.thoughts = rng.randint(1, 3)
        return answer

    def call(self):
        rng, number = self.rng, next(self.numbers)
        choices = [
            ("look", {"n": number, "size": rng.choice([0, 2000, 7000])}),
            ("look", {"n": number, "query": "word " * 600}),
            ("look", {"n": number, "images": 1}),
            ("comment", {"n": number, "fail": rng.random() < 0.2}),
            ("merge", {"n": number}),
            ("ask_person", {"question": f"Question {number}?"}),
            ("remember", {"key": "k", "text": f"note {number}"}),
        ]
        return rng.choices(choices, [5, 3, 1, 3, 1, 0.5, 1])[0]


async def send(node, text: str) -> None:
    event = Event.new(
        types.TASK_ASSIGNED,
        at=node.node.clock.now(),
        trace=Trace.root(),
        payload={"partition_key": "issue", "conversation_identity": "issue"},
        body=TaskAssigned(handle="dev", text=text),
    )
    await node.node.queue.publish(topics.inbox("dev"), event)


async def answer_runs(node, words: str) -> None:
    for run in await node.ask("run.ls"):
        with suppress(Refused):  # it has its answer
            await node.ask("run.answer", handle="dev", run_id=run["run_id"], text=words)


def converse(monkeypatch, models: list[str], seed: int) -> Rig:
    rng = random.Random(f"{models} {seed}")
    # The loop estimates tokens from bytes, and does not count what a protocol adds.
    vendor = Vendor(Script(rng), context_tokens=2 * CONTEXT_TOKENS)
    rig = Rig(monkeypatch, vendor, models=models, context=CONTEXT_TOKENS, rounds=rng.randint(3, 9))

    async def disturb(node) -> None:
        await send(node, "first")
        for _ in range(12):
            await asyncio.sleep(rng.choice([0.5, 3, 30]))
            if rng.random() < 0.3:
                rig.tools = rng.choice(TOOL_LISTS)
            if rng.random() < 0.4:
                rig.die_at = rig.writes + rng.randint(1, 12)
            if rng.random() < 0.4:
                await send(node, "more")
            await answer_runs(node, rng.choice(["yes", "no"]))
        vendor.script = ["done"]
        for _ in range(4):
            await asyncio.sleep(20)
            await answer_runs(node, "yes")
        await send(node, "last")

    assert rig.run(disturb, wait_s=70) == Ack("done")
    assert not vendor.refused
    assert not [one for one in rig.outcomes if "HTTP 4" in getattr(one, "reason", "")]
    writes = Counter(arguments["n"] for name, arguments, _ in rig.made if name != "look")
    assert set(writes.values()) <= {1}
    return rig


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("models", [["main", "responses"], ["responses", "main"]], ids=" ".join)
def test_no_request_is_refused(monkeypatch, models, seed) -> None:
    converse(monkeypatch, models, seed)


@pytest.mark.long
@pytest.mark.parametrize("models", list(map(list, itertools.permutations(MODELS, 2))), ids=" ".join)
def test_no_vendor_refuses_a_request(monkeypatch, models) -> None:
    rigs = [converse(monkeypatch, models, seed) for seed in range(3, 15)]
    seen = [one for rig in rigs for one in rig.models.seen]
    assert any("merge" in rig.names for rig in rigs)
    assert len({one.protocol for one in seen}) == 2
    assert any(one.system == SUMMARISE for one in seen) and not all(one.may_call for one in seen)
