"""Whose price counts for a model's name, by docs/reference/budgets.md."""

import asyncio
from unittest.mock import Mock

import pytest

from crewlet.agents.models.prices import PriceList, price_list_instead, price_list_of
from tests.agents.models.rig import company_of

MODELS = """models:
  main: {openai: gpt-4o, key: "${KEY}", price: {input: 7, output: 7}}
  ours: {openai: our-deployment, key: "${KEY}", price: {input: 9, output: 9}}
  short: {openai: gpt-4.1-mini, key: "${KEY}", context_tokens: 32000}
  direct: {openai: deepseek-chat, key: "${KEY}", base_url: "https://api.deepseek.com/v1"}
  hosted: {openai: gpt-4.1, key: "${KEY}", base_url: "https://acme.openai.azure.com/openai/v1"}
"""


@pytest.fixture(scope="module")
def models():
    return company_of(MODELS).models


@pytest.mark.parametrize(("name", "usd"), [("main", 7), ("gpt-4o", 7), ("our-deployment", 9)])
def test_the_companys_price_holds_under_both_names_of_a_model(models, name, usd):
    assert asyncio.run(price_list_of(name, models)).most_usd(10**6, 0) == usd


@pytest.mark.parametrize(("name", "seller"), [("direct", "deepseek"), ("hosted", "azure")])
def test_the_address_decides_whose_list_counts(models, name, seller):
    assert asyncio.run(price_list_of(name, models)).listed[0].id == seller


@pytest.mark.parametrize(
    ("asked", "answering", "counts"),
    [
        ("gpt-4o", "", False),
        ("gpt-4o", "openai/gpt-4o-2024-08-06", False),
        ("gpt-4o", "unheard-of", False),
        ("gpt-4o", "gpt-4o-mini", True),
        ("gpt-4o-mini", "gpt-4o", True),
        ("unpriced-deployment", "gpt-4o-mini", True),
        ("our-deployment", "gpt-4o-mini", False),
    ],
)
def test_the_price_of_another_model_that_answers(models, asked, answering, counts):
    async def compare():
        found = await price_list_instead(
            answering, asked, await price_list_of(asked, models), models
        )
        assert found == (await price_list_of(answering, models) if counts else None)

    asyncio.run(compare())


def test_a_stated_context_size_leaves_the_listed_price(models):
    assert asyncio.run(price_list_of("short", models)).listed[1].id == "gpt-4.1-mini"


def test_the_plain_price_is_the_highest_if_a_cache_write_has_none():
    model = Mock(calc_price=Mock(side_effect=[Mock(total_price=3), ValueError("no such unit")]))
    assert PriceList(None, listed=(Mock(), model)).most_usd(10**6, 0) == 3
