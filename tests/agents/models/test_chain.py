"""The chain: fallback, benching, reasoning across vendors, prices and reservations."""

import asyncio
import json

import pytest

from actors.system import run_virtual
from crewlet.agents.models import ModelChain
from crewlet.agents.models.reply import ModelError
from tests.agents.handlers.model_server import Models, completion, status, text
from tests.agents.models.rig import HELLO, TOOLS, by_host, company_of, running

MODELS = """
models:
  main:
    openai: big
    base_url: http://main.test/v1
    price: {input: 10, output: 100, cached: 1}
    context_tokens: 100000
    request_timeout_s: 30
  spare:
    openai: small
    base_url: http://spare.test/v1
    system: Answer in German.
    price: {input: 1, output: 2}
    context_tokens: 8000
"""
USAGE = {"prompt_tokens": 100, "completion_tokens": 10, "prompt_cache_hit_tokens": 40}
COUNTED = completion({"content": "hi"}, usage=USAGE)
COST = (60 * 10 + 40 * 1 + 10 * 100) / 1e6


def play(test, main, spare=None, more=""):
    """Run `test(rig, ask)`; `ask` makes one request in a turn and returns its result."""
    company = company_of(MODELS + more)
    specs = list(company.models.values())[: 2 if spare else 1]
    chain = ModelChain(specs, by_host(**{"main.test": main, "spare.test": spare}))

    async def run():
        async with running(company) as rig:

            async def ask(messages=HELLO, within_s=None):
                found = []

                async def work(turn):
                    try:
                        async with asyncio.timeout(within_s), turn.phase("execute"):
                            found.append(await chain.complete(turn, messages, TOOLS))
                    except TimeoutError:
                        pass

                rig.last = await rig.turn(work)
                return found[0] if found else None

            rig.chain = chain
            await test(rig, ask)

    run_virtual(run)


@pytest.mark.certifies(161)
def test_a_request_is_priced_and_recorded_below_its_turn():
    main = Models(COUNTED)

    async def test(rig, ask):
        assert (await ask()).text == "hi"
        [turn] = await rig.events("agent_turn_started")
        [started] = await rig.events("agent_phase_started")
        [phase] = await rig.events("agent_phase_completed")
        [size] = await rig.events("prompt.size")
        assert phase["parent_span_id"] == turn["span_id"] != phase["span_id"]
        assert started["span_id"] == phase["span_id"] == size["parent_span_id"]
        [one] = phase["rounds"]
        assert (one["model"], one["provider_key"], one["stop_reason"]) == ("big", "main", "end")
        assert (one["input_tokens"], one["cached_tokens"], one["output_tokens"]) == (100, 40, 10)
        assert one["started_at"] == phase["started_at"] and not one["estimated"]
        assert phase["spend"]["cost_usd"] == pytest.approx(COST)
        assert rig.last["spend"] == phase["spend"]
        assert rig.last["summary"] == "dev: turn ack (1 round, 110 tokens, 0.0016 USD)"
        assert size["tool_count"] == 1 and size["system_bytes"] > len("Be brief.")

    play(test, main)
    assert "max_completion_tokens" not in main.seen[0]  # no budget needs a limit


@pytest.mark.certifies(170)
def test_a_failed_model_is_benched_for_its_retry_after_and_then_asked_again():
    main, spare = Models(status(429, "slow down", retry_after="90"), COUNTED), Models(text("hallo"))

    async def test(rig, ask):
        assert (await ask()).text == "hallo"
        await asyncio.sleep(80)
        assert (await ask()).text == "hallo" and len(main.seen) == 1
        await asyncio.sleep(11)
        assert (await ask()).text == "hi"
        moves = await rig.events("provider_fallback")
        assert [(one["to_provider_key"], one["benched"]) for one in moves] == [
            ("spare", False),
            ("spare", True),
        ]
        first = (await rig.events("agent_phase_completed"))[0]
        assert [one["error_kind"] for one in first["rounds"]] == ["outage", ""]
        assert not first["failed"]
        assert rig.chain.context_tokens == 8000

    play(test, main, spare)
    assert spare.seen[0]["messages"][0]["content"] == "Answer in German.\n\nBe brief."


@pytest.mark.certifies(170)
def test_an_exhausted_chain_names_every_model_and_tries_all_of_them_next_time():
    main = Models(status(401, "bad key"), COUNTED)
    spare = Models(status(503, "busy", retry_after="40"))

    async def test(rig, ask):
        error = await ask()
        assert (error.kind, error.retry_after_s) == ("outage", 40)
        assert "main: HTTP 401" in error.reason and "spare: HTTP 503" in error.reason
        moves = await rig.events("provider_fallback")
        assert [one["to_provider_key"] for one in moves] == ["spare", ""]
        assert (await rig.events("agent_phase_completed"))[0]["error_kind"] == "outage"
        assert (await ask()).text == "hi"

    play(test, main, spare)


@pytest.mark.certifies(172)
def test_a_refusal_is_recorded_and_no_other_model_is_asked():
    spare = Models(COUNTED)

    async def test(rig, ask):
        assert (await ask()).kind == "declined" and not spare.seen
        [phase] = await rig.events("agent_phase_completed")
        assert phase["failed"] and phase["error_kind"] == "refusal"
        assert phase["refusal"] == {
            "category": "content_filter",
            "explanation": "the model declines: no",
        }
        assert phase["spend"]["input_tokens"] == 100

    play(test, Models(completion({"refusal": "no"}, "content_filter", usage=USAGE)), spare)


def test_reasoning_goes_back_to_its_vendor_and_to_no_other():
    call = {"id": "c1", "function": {"name": "look"}, "extra_content": {"signature": "SIGNED"}}
    thought = completion({"reasoning_content": "THOUGHT", "tool_calls": [call]})
    main, spare = Models(thought, status(503)), Models(text("ok"))

    async def test(rig, ask):
        reply = await ask()
        await ask([*HELLO, reply.message, {"role": "tool", "tool_call_id": "c1", "content": "x"}])

    play(test, main, spare)
    own, other = json.dumps(main.seen[1]), json.dumps(spare.seen[0])
    assert "THOUGHT" in own and "SIGNED" in own and '"c1"' in other
    assert "THOUGHT" not in other and "SIGNED" not in other
    assert "origin" not in own + other


@pytest.mark.parametrize("how", ["answer", "error", "timeout", "cancel", "no counts"])
def test_the_most_is_reserved_during_a_request_and_corrected_after_it(how):
    main = Models({"error": status(500), "no counts": text("hi")}.get(how, COUNTED))
    main.hang = how != "error"  # for 60 s
    more = "budget: {day: 1000000 tokens}"

    async def test(rig, ask):
        if how in ("answer", "no counts"):
            main.hang = False
        asking = asyncio.create_task(ask(within_s=10 if how == "cancel" else None))
        await asyncio.sleep(5)
        if main.hang:
            spent, reserved = await rig.usage()
            assert spent == 0 and reserved > 8192 + len(json.dumps([HELLO, TOOLS]))
        found = await asking
        [one] = (await rig.events("agent_phase_completed"))[0]["rounds"]
        spent, reserved = await rig.usage()
        assert (spent, reserved) == (one["input_tokens"] + one["output_tokens"], 0)
        assert one["estimated"] == (how not in ("answer", "error"))
        assert 30 < spent < 100 if one["estimated"] else spent == (110 if how == "answer" else 0)
        assert isinstance(found, ModelError) == (how in ("error", "timeout"))

    play(test, main, more=more)
    assert main.seen[0]["max_completion_tokens"] == 8192


def test_no_request_is_made_that_could_pass_the_budget():
    main = Models(completion({"content": "hi"}, usage=USAGE | {"completion_tokens": 8000}))

    async def test(rig, ask):
        assert (await ask()).text == "hi"  # costs 0.80 USD, and the shortest next one 0.42
        assert await ask() is None and len(main.seen) == 1
        assert (await rig.events("agent_phase_completed"))[1]["error_kind"] == "budget_exhausted"

    play(test, main, more="budget: {day: 1.2 USD}")
