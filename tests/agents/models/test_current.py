"""A model's limits, settings and price follow from its name, also if that name is a new one."""

import asyncio
import typing

import pytest

from actors.system import run_virtual
from crewlet.agents.models import gemini_wire
from crewlet.agents.models.model import Model
from crewlet.agents.models.prices import price_list
from crewlet.company.load import read_company
from crewlet.company.model_names import CURRENT, VERSION_IF_UNSTATED, family_of
from crewlet.company.problems import Report
from crewlet.company.templates import TEMPLATES, Team
from crewlet.node.doctor.findings import findings
from crewlet.node.doctor.prices import doubt_about_price, guessed_prices
from tests.agents.models.rig import HELLO, KEY, company_of, running
from tests.agents.models.test_vendor_rules import spec_of

pytestmark = [pytest.mark.real, pytest.mark.quick]  # prices are looked up in a thread


@pytest.mark.certifies(3757)
@pytest.mark.parametrize(
    ("name", "family"),
    [
        ("gemini-helium", ("gemini", VERSION_IF_UNSTATED)),
        ("~anthropic/claude-sonnet-latest", ("claude", VERSION_IF_UNSTATED)),
        ("gpt-astra", ("gpt", VERSION_IF_UNSTATED)),
        ("gpt-10.12", ("gpt", (10, 12))),
        ("us.anthropic.claude-haiku-4-5-20251001-v1:0", ("claude", (4, 5))),
        ("claude-opus-4-20250514", ("claude", (4, 0))),
        ("openai/gpt-oss-20b", ("", (0, 0))),
        ("gpt-35-turbo", ("", (0, 0))),
    ],
)
def test_a_name_without_a_version_is_the_newest(name, family):
    assert family_of(name) == family


@pytest.mark.certifies(3757)
@pytest.mark.parametrize(
    ("entry", "limits"),
    [
        ("gemini: gemini-helium", (600, 32_768, True)),
        ("gemini: gemini-lithium", (600, 32_768, True)),
        ("gemini: lithium", (600, 32_768, True)),
        ("anthropic: claude-saga", (600, 32_768, True)),
        ("provider: azureanthropic, model: desk", (600, 32_768, True)),
        ("openai: gpt-7-nova", (600, 32_768, True)),
        ("anthropic: house, base_url: 'https://gateway.test'", (120, 8192, False)),
    ],
)
def test_an_unknown_model_gets_the_newest_ones_limits(entry, limits):
    model = Model(spec := spec_of(entry))
    asyncio.run(model.prices())
    output_tokens = model._output_limit(needed=True)
    assert (spec.endpoint.request_timeout_s, output_tokens, model.context_tokens >= 10**6) == limits


@pytest.mark.certifies(3759)
def test_each_effort_is_the_nearest_level_that_any_llm_lists_for_a_gemini():
    from any_llm.providers.gemini.base import _THINKING_LEVELS_BY_MODEL

    order = ["MINIMAL", "LOW", "MEDIUM", "HIGH", "XHIGH"]
    efforts = {"none": 0, "max": 4} | {one.lower(): rank for rank, one in enumerate(order)}
    for name, levels in _THINKING_LEVELS_BY_MODEL.items():
        for effort, rank in efforts.items() if "image" not in name else ():
            endpoint = spec_of(f"gemini: {name}, reasoning_effort: {effort}").endpoint
            sent = gemini_wire.request(endpoint, HELLO, ())["generationConfig"]["thinkingConfig"]
            _, nearest = min((abs(order.index(one.value) - rank), one.value) for one in levels)
            assert sent == {"thinkingLevel": nearest}, (name, effort)


@pytest.mark.certifies(3759)
@pytest.mark.parametrize(
    ("entry", "is_sent"),
    [
        ("anthropic: claude-haiku-4-5", False),
        ("provider: vertexaianthropic, model: claude-sonnet-4-6", False),
        ("provider: bedrock, model: us.anthropic.claude-opus-4-7", False),
        ("provider: bedrock, model: us.anthropic.claude-sonnet-4-6", True),
        ("provider: bedrock, model: us.anthropic.claude-sonnet-4-6, reasoning_effort: low", False),
        ("anthropic: house, base_url: 'https://gateway.test'", True),
        (f"openai: {CURRENT['openai']}", False),
        (f"openai: {CURRENT['openai']}, reasoning_effort: none", True),
        (f"gemini: {CURRENT['gemini']}", True),
    ],
)
def test_a_temperature_that_would_be_refused_is_left_out_and_named(entry, is_sent):
    text = f"name: O\nroles: [name: A]\nmodels: {{m: {{{entry}, temperature: 0, key: '${{K}}'}}}}"
    file = read_company(text, Report("c.yaml"), {"K": KEY})
    assert file.accepted().models["m"].endpoint.temperature == (0 if is_sent else None)
    assert ["`temperature`" in str(one) for one in file.report.warnings] == [True] * (not is_sent)


@pytest.mark.certifies(3758)
def test_the_current_models_are_in_their_sdks_and_in_the_price_list():
    from anthropic.types import Model as Claude
    from any_llm.providers.gemini.base import _THINKING_LEVELS_BY_MODEL
    from openai.types import ChatModel

    claudes = typing.get_args(typing.get_args(Claude)[0])
    assert CURRENT["anthropic"] == max(one for one in claudes if "sonnet" in one)
    assert CURRENT["openai"] == max(one for one in typing.get_args(ChatModel) if "terra" in one)
    assert CURRENT["gemini"] in _THINKING_LEVELS_BY_MODEL
    for vendor, name in CURRENT.items():
        prices = asyncio.run(price_list(spec_of(f"{vendor}: {name}")))
        assert prices.listed[1].id == name and prices.most_usd(1, 1) > 0
        assert prices.context_tokens >= 10**6


@pytest.mark.certifies(3758)
@pytest.mark.parametrize(
    ("model", "is_free"),
    [
        *((one, False) for one in (*CURRENT.values(), "openai/gpt-5.6-terra", "o3", "grok-4")),
        *((one, False) for one in ("", "sonnet", "gemini-lithium", "qwen3-max")),
        *((one, True) for one in ("qwen3:8b", "gpt-oss:20b", "qwen3-claude-4.6-distilled", "m")),
    ],
)
def test_init_writes_no_price_of_zero_for_a_paid_model_behind_a_local_gateway(model, is_free):
    team = Team(
        name="O",
        template=TEMPLATES["software"],
        mission="M",
        person="Ada",
        workers=("Dev",),
        handler="agent",
        provider="openai",
        model=model,
        base_url="http://127.0.0.1:4000/v1",
    )
    company = read_company(team.text(), Report("c.yaml"), {}).accepted()
    assert (company.models["main"].price is not None) == is_free


@pytest.mark.certifies(3758)
@pytest.mark.parametrize(
    ("text", "said"),
    [
        (f"models: {{m: {{openai: {CURRENT['openai']}}}}}", ""),
        ("models: {m: {openai: qwen3, price: {input: 0, output: 0}}}", ""),
        ("models: {m: {openai: gpt-9-terra}}", "a guess: it is charged as gpt-6.1-terra"),
        ("models: {m: {openai: house}}", "a guess: a budget in USD charges 10 USD"),
        ("models: {m: {openai: gpt-5.4, price: {input: 0, output: 0}}}", "its price is 0"),
        ("handler: {program: claude, model: claude-opus-9}", "claude-opus-9 is a guess"),
        ("handler: {program: claude, model: sonnet}", ""),
    ],
)
def test_doctor_says_when_a_price_is_a_guess(text, said):
    async def main():
        company = company_of(text)
        doubts = [await doubt_about_price(one) for one in company.models.values()]
        return [one[0] for one in doubts if one] + [one[2] async for one in guessed_prices(company)]

    assert [said in one for one in asyncio.run(main())] == [True] * bool(said)


@pytest.mark.certifies(3758)
@pytest.mark.parametrize(("budget", "usd"), [("5 USD", 0.06), ("9000 tokens", 0)])
def test_a_round_that_a_handler_reports_counts_against_a_budget_in_usd(budget, usd):
    async def work(turn):
        async with turn.phase("write") as phase:
            phase.add_round("house", input_tokens=1000, output_tokens=1000)
        return phase.spend.cost_usd

    async def main():
        async with running(company_of(f"budget: {{day: {budget}}}")) as rig:
            rig.work = work
            return float(await rig.node.request("dev", "go"))

    assert run_virtual(main) == pytest.approx(usd)


@pytest.mark.certifies(4351)
@pytest.mark.parametrize(("region", "warns"), [("", True), ("global", False), ("eu", False)])
def test_doctor_warns_of_a_claude_at_vertex_without_a_region(region, warns, tmp_path, monkeypatch):
    monkeypatch.setenv("GOOGLE_CLOUD_LOCATION", region)
    model = f"{{provider: vertexaianthropic, model: {CURRENT['anthropic']}}}"
    (file := tmp_path / "company.yaml").write_text(
        f"name: T\nroles: [{{name: dev}}]\nmodels: {{m: {model}}}\n"
        "handler: {agent: {models: [m]}}\n"
    )

    async def main():
        return [one async for one in findings(file, offline=True) if one.check == "model m"]

    (finding,) = asyncio.run(main())
    assert (finding.state == "warning" and "GOOGLE_CLOUD_LOCATION" in finding.fix) == warns
