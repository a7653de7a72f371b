"""Counts, cache marks, thinking and spend limits, as the vendors document them."""

import asyncio
import json
from datetime import UTC, datetime

import pytest

from actors.system import run_virtual
from crewlet.agents.models import anthropic_wire
from crewlet.agents.models.errors import FIX_CREDIT, FIX_LIMIT, error_inside, trouble
from crewlet.agents.models.model import Model
from tests.agents.models.rig import HELLO, TOOLS, company_of
from tests.doubles import Answer, Vendor, cache
from tests.doubles.openrouter import at_anthropic
from tests.features.knowledge.learning.school import COMPANY, attend, calls

ROUTER = "https://openrouter.ai/api/v1"
CLAUDE = "anthropic/claude-sonnet-5.5"
MARK = {"type": "ephemeral"}


def spec_of(entry):
    return company_of(f"models: {{m: {{{entry}, key: '${{KEY}}'}}}}").models["m"]


def seat_with(model, url="http://127.0.0.1/v1"):
    main = 'openai: main, base_url: "http://127.0.0.1/v1"'
    return COMPANY.replace(main, f"openai: {model}, base_url: '{url}'").replace(": 8}", ": 20}")


# -- counts -----------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.certifies(2222)
@pytest.mark.parametrize(
    "counts", [[2048], [4095], [2100, 2100]], ids=["2048", "4095", "no growth"]
)
def test_a_vendors_count_does_not_shrink_the_context(counts):
    async def test(school):
        steps = [Answer(calls=[("fetch", {"result": "слово " * 300})], usage=(counts[0], 9))]
        await school.send("слово " * 2000, *steps, Answer("Done.", usage=(counts[-1], 9)))
        (turn,) = await school.bodies("agent_turn_completed")
        assert (turn["answer"], len(school.main.seen)) == ("Done.", 2)
        assert not await school.bodies("compaction_completed")

    attend(test, seat_with("gpt-5.4"))


@pytest.mark.real
@pytest.mark.certifies(2222)
@pytest.mark.parametrize(
    ("entry", "may_cut"),
    [
        ("openai: gpt-5.6-terra", False),
        ("openai: gpt-99", False),
        ("anthropic: claude-sonnet-5-5", False),
        ("gemini: gemini-3.8-flash", False),
        (f"openai: {CLAUDE}, base_url: '{ROUTER}'", False),
        ("openai: deepseek-chat, base_url: 'https://api.deepseek.com/v1'", False),
        ("provider: mistral, model: mistral-large-latest", False),
        ("openai: deepseek-chat, base_url: 'http://gpu:8000/v1'", True),
        ("openai: qwen3-claude-4.6-distilled, base_url: 'http://gpu:8000/v1'", True),
        ("openai: gpt-5.4, base_url: 'http://gpu:11434/v1'", True),
        ("provider: ollama, model: deepseek-chat", True),
    ],
)
def test_only_a_users_own_server_is_suspected_of_cutting_prompts(entry, may_cut):
    model = Model(spec_of(entry))
    asyncio.run(model.prices())
    assert model.may_cut_prompts == may_cut


# -- cache marks ------------------------------------------------------------------------


@pytest.mark.certifies(2223)
def test_claude_behind_openrouter_reads_most_of_twelve_rounds_from_the_cache():
    async def test(school):
        reads = [calls(("fetch", {"result": f"page {n} " * 100})) for n in range(11)]
        await school.send("Read all", *reads, "Done.")
        seen = list(map(at_anthropic, school.main.seen))
        served = sum(cache.served_bytes(one, seen) for one in seen)
        print(f"from the cache: {served / sum(map(cache.all_bytes, seen)):.0%}")
        assert len(seen) == 12 and served > 0.7 * sum(map(cache.all_bytes, seen))
        for body in (one.body for one in seen):
            ends = body["tools"][-1], body["system"][-1], body["messages"][-1]["content"][-1]
            assert [one["cache_control"] for one in ends] == [MARK] * 3
            assert json.dumps(body).count("cache_control") == 3

    attend(test, seat_with(CLAUDE, ROUTER))


@pytest.mark.certifies(2223)
@pytest.mark.parametrize(
    ("model", "url", "more", "marks", "at_the_top"),
    [
        ("~anthropic/claude-sonnet-latest", ROUTER, "", 3, None),
        (CLAUDE, "https://eu.openrouter.ai/api/v1/", "", 3, None),
        (CLAUDE, ROUTER, "api: responses", 1, MARK),
        (CLAUDE, ROUTER, """extra_body: '{"top_k": 3}'""", 3, None),
        (CLAUDE, ROUTER, """extra_body: '{"cache_control": {"ttl": "1h"}}'""", 1, {"ttl": "1h"}),
        (CLAUDE, ROUTER, """extra_body: '{"cache_control": null}'""", 0, None),
        ("google/gemini-3.8-flash", ROUTER, "", 0, None),
        (CLAUDE, "https://notopenrouter.ai/v1", "", 0, None),
    ],
)
def test_which_requests_are_marked(model, url, more, marks, at_the_top):
    vendor = Vendor("Hello.")
    spec = spec_of(f"openai: '{model}', base_url: '{url}', {more or 'stream: false'}")
    given = json.dumps([HELLO, TOOLS])
    reply = run_virtual(lambda: Model(spec, vendor.transport).client.complete(HELLO, TOOLS))
    body = vendor.seen[0].body
    assert (reply.text, json.dumps(body).count("cache_control")) == ("Hello.", marks)
    assert (body.get("cache_control"), json.dumps([HELLO, TOOLS])) == (at_the_top, given)


# -- thinking ---------------------------------------------------------------------------


@pytest.mark.certifies(2224)
@pytest.mark.parametrize(
    ("model", "kind"),
    [
        ("claude-sonnet-5-5", "between_tools"),
        ("us.anthropic.claude-sonnet-5-5", "between_tools"),
        ("claude-sonnet-5-6", "adaptive"),
        ("us.anthropic.claude-sonnet-5-6", "adaptive"),
        ("claude-sonnet-6", "adaptive"),
        ("claude-sonnet-5", "disabled"),
        ("claude-haiku-5-5", "disabled"),
        ("claude-opus-5", "disabled"),
        ("claude-haiku-4-5", "disabled"),
        ("claude-opus-5-5", "adaptive"),
        ("claude-fable-5", "adaptive"),
        ("claude-mythos-preview", "adaptive"),
    ],
)
def test_no_effort_is_the_least_thinking_that_the_model_takes(model, kind):
    endpoint = spec_of(f"anthropic: {model}, reasoning_effort: none").endpoint
    fields = anthropic_wire.request(endpoint, HELLO, ())
    assert fields["thinking"] == {"type": kind}
    assert fields.get("output_config") == ({"effort": "low"} if kind == "adaptive" else None)


@pytest.mark.parametrize("model", ["claude-sonnet-5-5", "claude-sonnet-5-6"])
def test_sonnet_answers_without_an_effort(model):
    spec = spec_of(f"anthropic: {model}, reasoning_effort: none")
    client = Model(spec, Vendor("Hello.").transport).client
    assert run_virtual(lambda: client.complete(HELLO, TOOLS, max_tokens=1000)).text == "Hello."


# -- spend limits -----------------------------------------------------------------------

QUOTA = {"type": "insufficient_quota", "message": "No."}


@pytest.mark.certifies(2225)
@pytest.mark.parametrize(
    ("status", "error", "fix"),
    [
        (
            429,
            {"type": "rate_limit_error", "details": {"error_code": "enforced_spend_limit_reached"}},
            FIX_LIMIT,
        ),
        (429, {"message": "You have reached your specified workspace API usage limits"}, FIX_LIMIT),
        (429, QUOTA | {"code": "organization_spend_limit_exceeded"}, FIX_LIMIT),
        (429, QUOTA | {"code": "project_spend_limit_exceeded"}, FIX_LIMIT),
        (429, QUOTA | {"code": "organization_usage_limit_exceeded"}, FIX_LIMIT),
        (400, {"code": "billing_hard_limit_reached"}, FIX_LIMIT),
        (429, {"message": "Your project has exceeded its monthly spending cap."}, FIX_LIMIT),
        (429, {"message": "Budget has been exceeded! Current cost: 11"}, FIX_LIMIT),
        (403, {"message": "Key limit exceeded (monthly limit)"}, FIX_LIMIT),
        (429, QUOTA | {"code": "credit_balance_exhausted"}, FIX_CREDIT),
        (429, {"type": "rate_limit_error", "message": "Slow down; see your usage limits"}, ""),
        (429, {"type": "usage_limit_reached"}, ""),
    ],
)
def test_a_spend_limit_is_no_outage_and_no_lack_of_credit(status, error, fix):
    body = json.dumps({"error": error}).encode()
    as_status = trouble(status, {}, body, now=datetime.now(UTC))
    for found in (as_status, error_inside(error, status=status)) if fix else [as_status]:
        assert (found.kind, found.fix) == ("setup" if fix else "outage", fix)
