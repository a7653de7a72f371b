"""The `models` section, listed prices, and the message about the missing extra."""

import asyncio
import sys

import pytest

from crewlet.agents.handlers.check_file import check_references
from crewlet.agents.models.model import client_for
from crewlet.agents.models.prices import price_list
from crewlet.company import check_text
from crewlet.company.load import read_company
from crewlet.company.problems import Report
from crewlet.events.phases import Round
from tests.agents.models.rig import HELLO, KEY, company_of

CLAUDE = 'models: {main: {anthropic: claude-sonnet-5-5, key: "${KEY}"}}'


def test_a_model_takes_the_keys_of_the_openai_handler_and_its_key_is_a_secret():
    keys = 'key: "${KEY}", api: responses, temperature: 1, tools: false, rounds: 3'
    company = company_of(
        f"models: {{a: {{openai: m, {keys}}}}}\nhandler: {{openai: {{model: m, {keys}}}}}"
    )
    assert company.models["a"].endpoint == company.handler.openai
    assert company_of(CLAUDE).secrets() == [KEY]


@pytest.mark.parametrize(
    ("model", "problem"),
    [
        ("{temperature: 1}", "exactly one of `openai`, `anthropic`, `gemini` and `provider`"),
        ("{openai: a, gemini: b}", "found `openai` and `gemini`"),
        ("{openai: a, model: b}", "`openai` already names the model"),
        ("{provider: mistral}", "the key 'model' is missing"),
        ("{provider: 'a.b', model: c}", "is not a provider's name"),
        ("{anthropic: a}", "${ANTHROPIC_API_KEY}"),
        ("{gemini: a, key: plain}", "a secret must not be written into the file"),
        ("{provider: ollama, model: a, api: responses}", "only an `openai` model takes `api`"),
        ("{openai: a, price: {input: 1}}", "the key 'output' is missing"),
    ],
)
def test_a_faulty_model_is_refused_with_one_problem(model, problem):
    [found] = check_text(f"name: O\nroles: [name: A]\nmodels: {{main: {model}}}", env={})
    assert problem in str(found)


def test_without_the_extra_the_check_and_a_turn_say_how_to_install_it(monkeypatch):
    monkeypatch.setitem(sys.modules, "anthropic", None)
    file = read_company(f"name: O\nroles: [name: A]\n{CLAUDE}", Report("c.yaml"), {"KEY": KEY})
    check_references(file, None, imports=False)
    [warning] = file.report.warnings
    assert "any-llm-sdk[anthropic" in str(warning) and "c.yaml:3" in str(warning)
    error = asyncio.run(client_for(file.accepted().models["main"], None).complete(HELLO))
    assert error.kind == "setup" and "any-llm-sdk[anthropic" in error.fix


def test_listed_prices_count_the_cache_and_an_unknown_model_has_none():
    async def prices(text):
        return await price_list(company_of(text).models["main"])

    claude = asyncio.run(prices(CLAUDE))
    used = Round(input_tokens=3000, cached_tokens=1000, cache_write_tokens=1000, output_tokens=100)
    assert claude.cost_usd(used) == pytest.approx((2000 + 100 + 2500 + 1000) / 1e6)
    assert claude.most_usd(1000, 100) == pytest.approx((2500 + 1000) / 1e6)
    assert claude.context_tokens >= 200_000
    local = "models: {main: {openai: %s, base_url: 'http://127.0.0.1:1/v1'}}"
    assert asyncio.run(prices(local % "gpt-5.6-terra")).cost_usd(used) > 0
    assert asyncio.run(prices(local % "our-own")).cost_usd(used) is None
