"""Each token of a request is paid once. The right values were worked out on paper."""

import pytest

from crewlet.agents.models.prices import PriceList
from crewlet.agents.models.reply import Usage
from crewlet.company.sections.models import Price
from crewlet.events.phases import Round

M = 1_000_000
PLAIN = Price(input=3, output=15)
WITH_CACHE = Price(input=3, output=15, cached=0.5, cache_write=4)
FREE_CACHE = Price(input=3, output=15, cached=0, cache_write=0)
DEAR_CACHE = Price(input=3, output=15, cache_write=7)


@pytest.mark.parametrize(
    ("price", "read", "written", "for_an_hour", "usd"),
    [
        (PLAIN, 0, 0, 0, 45),
        (PLAIN, 4, 0, 0, 45),
        (PLAIN, 0, 4, 0, 45),
        (PLAIN, 0, 4, 1, 48),
        (WITH_CACHE, 4, 0, 0, 35),
        (WITH_CACHE, 4, 3, 0, 38),
        (WITH_CACHE, 4, 3, 2, 42),
        (FREE_CACHE, 4, 3, 0, 24),
        (DEAR_CACHE, 0, 3, 2, 57),
        # A vendor's counts may exceed the whole that they are part of.
        (WITH_CACHE, 99, 0, 0, 20),
        (WITH_CACHE, 4, 99, 0, 41),
        (WITH_CACHE, 4, 3, 99, 44),
    ],
)
def test_ten_million_tokens_in_and_one_million_out(price, read, written, for_an_hour, usd):
    used = Round(
        input_tokens=10 * M, output_tokens=M, cached_tokens=read * M, cache_write_tokens=written * M
    )
    details = Usage(cache_write_1h_tokens=for_an_hour * M)
    assert PriceList(price).cost_usd(used, details) == pytest.approx(usd)


@pytest.mark.parametrize(
    ("price", "for_an_hour", "usd"),
    [
        (PLAIN, False, 45),
        (WITH_CACHE, False, 55),
        (WITH_CACHE, True, 75),
        (FREE_CACHE, False, 45),
        (None, False, None),
    ],
)
def test_the_highest_cost_takes_the_dearer_use_of_the_cache(price, for_an_hour, usd):
    assert PriceList(price).most_usd(10 * M, M, for_an_hour=for_an_hour) == usd
