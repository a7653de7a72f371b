"""Prices and context sizes, from the company file or the data that genai-prices ships.

The updater of genai-prices is never started, so a lookup needs no network.
"""

from __future__ import annotations

import asyncio
import functools
import re
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from msgspec import Struct, structs

from crewlet.company.sections.models import OWN_CLIENT, ModelSpec, Price
from crewlet.events.phases import Round

if TYPE_CHECKING:
    from genai_prices.types import ModelInfo, Provider

CONTEXT_TOKENS: Final = 128_000
"""The context size that is assumed for an unknown model."""

_LOOKUPS: Final = ThreadPoolExecutor(1, "prices")
"""Not the loop's own executor, all of whose threads may be waiting for a price in an adapter."""

_PROVIDER_IDS: Final = {
    "gemini": "google",
    "vertexai": "google",
    "vertexaianthropic": "google",
    "bedrock": "aws",
    "xai": "x-ai",
}


class PriceList(Struct, frozen=True):
    """What is known about one model. `stated` is the company's price and wins over `listed`."""

    stated: Price | None = None
    listed: tuple[Provider, ModelInfo] | None = None

    @property
    def context_tokens(self) -> int | None:
        return None if self.listed is None else self.listed[1].context_window

    def cost_usd(self, used: Round) -> float | None:
        """Return the cost of a round, or None if the price is unknown."""
        cached = min(used.cached_tokens, used.input_tokens)
        written = min(used.cache_write_tokens, used.input_tokens - cached)
        if (price := self.stated) is not None:
            parts = (
                (used.input_tokens - cached - written, price.input),
                (cached, price.input if price.cached is None else price.cached),
                (written, price.input if price.cache_write is None else price.cache_write),
                (used.output_tokens, price.output),
            )
            return sum(count * usd for count, usd in parts) / 1e6
        if self.listed is None:
            return None
        from genai_prices import Usage  # already loaded by `_listed`

        provider, model = self.listed
        usage = Usage(
            input_tokens=used.input_tokens,
            output_tokens=used.output_tokens,
            cache_read_tokens=cached,
            cache_write_tokens=written,
        )
        try:
            cost = model.calc_price(usage, provider, genai_request_timestamp=used.started_at)
        except ValueError:  # the model is priced by a unit that a round does not count
            return None
        return float(cost.total_price)

    def most_usd(self, input_tokens: int, output_tokens: int) -> float | None:
        """Return the highest cost of these tokens: writing to a cache may cost extra."""
        plain, written = (
            self.cost_usd(
                Round(input_tokens=input_tokens, output_tokens=output_tokens, cache_write_tokens=n)
            )
            for n in (0, input_tokens)
        )
        return None if plain is None else max(plain, written or 0.0)


async def price_list(spec: ModelSpec) -> PriceList:
    """Return the prices of a model of the company file."""
    if spec.price is not None and spec.context_tokens is not None:
        return PriceList(spec.price)
    url = spec.endpoint.base_url if spec.provider == OWN_CLIENT else ""
    provider = "" if url else _PROVIDER_IDS.get(spec.provider, spec.provider)
    listed = await _looked_up(spec.endpoint.model, provider, url)
    return PriceList(spec.price, listed)


async def price_list_by_name(model: str) -> PriceList:
    """Return the prices of a model whose provider is not known."""
    return PriceList(None, await _looked_up(model, "", ""))


async def price_list_of(model: str, models: Mapping[str, ModelSpec]) -> PriceList:
    """Return the company's prices for a model if it has that model, or else the listed ones."""
    same = (one for one in models.values() if one.endpoint.model == model)
    spec = models.get(model) or next(same, None)
    return await (price_list_by_name(model) if spec is None else price_list(spec))


async def priced(made: Round, models: Mapping[str, ModelSpec]) -> Round:
    """Fill in a missing cost. The round may name its model as the company file does."""
    if made.cost_usd is not None or not made.tokens or not made.model:
        return made
    prices = await price_list_of(made.model, models)
    return structs.replace(made, cost_usd=prices.cost_usd(made))


async def _looked_up(model: str, provider: str, url: str) -> tuple[Provider, ModelInfo] | None:
    loop = asyncio.get_running_loop()
    return await loop.run_in_executor(_LOOKUPS, _listed, model, provider, url)


@functools.lru_cache(maxsize=256)
def _listed(model: str, provider: str, url: str) -> tuple[Provider, ModelInfo] | None:
    """Find a model at its provider, or else by name alone, as for a gateway. Slow at first."""
    from genai_prices import Usage
    from genai_prices.data_snapshot import get_snapshot

    # Routers and clouds put the vendor in front: `openai/`, `models/`, `us.anthropic.`.
    bare = re.sub(r"^(.*/|([\w-]+\.)?anthropic\.)", "", model)
    places = (model, provider or None, url or None), (model, None, None), (bare, None, None)
    for name, provider_id, api_url in places:
        with suppress(LookupError):
            found = get_snapshot().find_provider_model(name, None, provider_id, api_url)
            with suppress(ValueError):  # the first calculation loads more data: do it here
                found[1].calc_price(Usage(input_tokens=1), found[0])
            return found
    return None
