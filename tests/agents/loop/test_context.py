"""A context that is too small: for the seat, in unknown words, or without any error."""

import asyncio
import itertools

import pytest
from msgspec import structs
from structlog.testing import capture_logs

from crewlet.agents.context_size import is_truncated
from crewlet.agents.conversation.compaction import SUMMARISE
from crewlet.agents.limits import Progress
from crewlet.turn import Ack, Misconfigured, Nak
from tests.agents.loop.rig import TOOLS, Rig
from tests.doubles import Answer, Failure, Vendor

pytestmark = [pytest.mark.slow, pytest.mark.certifies(337)]

LARGE_TOOLS = [structs.replace(one, description="word " * 1000) for one in TOOLS]
TOO_LONG = Failure(400, "the request exceeds the available context size")


def refusing(tokens: int, refusal: Failure, script):
    return lambda asked: refusal if asked.tokens > tokens else script(asked)


def reading(rounds: int, size: int):
    """A model that reads `rounds` results and answers."""
    numbers = itertools.count()

    def script(asked):
        if asked.system == SUMMARISE:
            return Answer("we looked around")
        if (number := next(numbers)) >= rounds:
            return Answer("done")
        return Answer(calls=[("look", {"n": number, "size": size})])

    return script


@pytest.mark.parametrize(
    ("settings", "mail"),
    [
        ({"tools": LARGE_TOOLS}, "hi"),
        ({"tools": LARGE_TOOLS}, "word " * 4000),
        ({"tools": LARGE_TOOLS, "context": 2048}, "word " * 4000),
        ({"system": "rule " * 3000}, "hi"),
    ],
    ids=["tools", "and long mail", "stated context", "system"],
)
def test_a_fixed_prompt_that_cannot_fit_holds_the_seat(monkeypatch, settings, mail) -> None:
    vendor = Vendor(refusing(2048, TOO_LONG, lambda asked: "ok"))
    rig = Rig(monkeypatch, vendor, **settings)

    async def then(node) -> None:
        await asyncio.sleep(100)
        why = str(await node.ask("why", handle="dev"))
        for words in ("system message ", " tools ", "`work_tools`", "`page_tools`", "`read`"):
            assert words in why
        assert type(rig.outcomes[0]) is Misconfigured and not await node.ask("dlq.list")
        vendor.script = ["ok"]

    assert rig.run(then, text=mail) == Ack("ok")


def test_long_mail_beside_a_large_prompt_that_fits_does_not_hold_the_seat(monkeypatch) -> None:
    vendor = Vendor(refusing(6000, TOO_LONG, lambda asked: "ok"))
    outcome = Rig(monkeypatch, vendor, tools=LARGE_TOOLS).run(text="word " * 4000)
    assert isinstance(outcome, Nak) and not outcome.retry


@pytest.mark.parametrize(
    "refusal",
    [
        Failure(400, "Input length 131393 exceeds the maximum allowed input length of 131040"),
        Failure(400, "Eingabe zu umfangreich"),
        Failure(422, "inputs tokens + max_new_tokens must be <= 8192"),
        Failure(400),
        Failure(500, "no user query found in messages"),
        Failure(400, "input length and `max_tokens` exceed context limit: 197000 + 8192 > 200000"),
    ],
)
def test_an_unknown_refusal_of_a_grown_request_is_compacted(monkeypatch, refusal) -> None:
    rig = Rig(monkeypatch, Vendor(refusing(6500, refusal, reading(6, 7000))))
    assert rig.run(wait_s=20) == Ack("done") and len(rig.outcomes) == 1


def test_an_unknown_refusal_that_stays_is_compacted_once(monkeypatch) -> None:
    script = reading(3, 7000)

    def refuses_the_third_call(asked):
        return Failure(400, "no") if '"n": 2' in str(asked.body) else script(asked)

    rig = Rig(monkeypatch, Vendor(refuses_the_third_call))

    async def then(node) -> None:
        await asyncio.sleep(60)
        (log,) = await node.ask("seat.log", handle="dev")
        lines = await node.ask("seat.log", handle="dev", conversation=log["conversation"])
        assert len(rig.outcomes) > 2
        assert [line["kind"] for line in lines].count("compacted") == 1

    rig.run(then, wait_s=0)


def truncating(script, count):
    """A server that reads 4,096 tokens. What it answers to a longer prompt is worthless."""

    def serve(asked):
        answer = script(asked) if asked.tokens <= 8000 else Answer("what was the task?")
        answer.usage = (asked.tokens if asked.tokens <= 3700 else count(), 10)
        return answer

    return serve


@pytest.mark.parametrize(
    ("size", "counts", "die_at"),
    [(7000, [4096], 0), (900, [4096], 0), (3000, [4096, 3900, 3700], 0), (7000, [4000], 7)],
    ids=["large results", "slow growth", "whole messages are cut", "after a crash"],
)
def test_a_server_that_cuts_the_prompt_is_noticed(monkeypatch, size, counts, die_at) -> None:
    rounds = 36_000 // size
    vendor = Vendor(truncating(reading(rounds, size), itertools.cycle(counts).__next__))
    rig = Rig(monkeypatch, vendor, rounds=60)
    rig.die_at = die_at
    with capture_logs() as logged:
        assert rig.run(wait_s=60) == Ack("done")
    assert vendor.seen[-1].tokens <= 4096
    assert any(one["event"] == "prompt_truncated" for one in logged)


def test_a_fixed_prompt_that_the_server_cuts_holds_the_seat(monkeypatch) -> None:
    vendor = Vendor(Answer("what was the task?", usage=(2048, 10)))
    outcome = Rig(monkeypatch, vendor, tools=LARGE_TOOLS).run(wait_s=5)
    assert type(outcome) is Misconfigured and "context of 2,048 tokens" in outcome.reason


@pytest.mark.parametrize(
    ("text_bytes", "tokens"),
    [(36_000, 8400), (31_000, 10_000), (60_000, 0), (60_000, 10_001)],
    ids=["another tokenizer", "no growth", "no count", "compressible text"],
)
def test_an_honest_count_is_no_truncation(text_bytes, tokens) -> None:
    assert not is_truncated(Progress(read_tokens=10_000, read_bytes=30_000), text_bytes, tokens)
