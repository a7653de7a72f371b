"""The `models` section of the company file: named models that handlers use."""

from __future__ import annotations

from typing import Final

from msgspec import Struct, structs

from crewlet.company.endpoint import OPENAI, ModelEndpoint
from crewlet.company.key import Key

OWN_CLIENT: Final = "openai"
"""The provider that crewlet's own client serves. All others need the extra `agents`."""

BASE_URLS: Final = {
    "anthropic": "https://api.anthropic.com",
    "gemini": "https://generativelanguage.googleapis.com",
}

PROVIDER_KEYS: Final = (OWN_CLIENT, *BASE_URLS, "provider")


class Price(Struct, frozen=True):
    """USD for a million tokens. A cache price of None means the price of input."""

    input: float
    output: float
    cached: float | None = None
    cache_write: float | None = None


class ModelSpec(Struct, frozen=True, kw_only=True):
    """An entry of `models`. An empty `endpoint.base_url` means the provider's own."""

    name: str
    endpoint: ModelEndpoint
    provider: str = OWN_CLIENT
    price: Price | None = None
    context_tokens: int | None = None
    rounds: int | None = None


def _usd(example: str, about: str, *, required: bool = False) -> Key:
    return Key(
        shape="number",
        required=required,
        default="" if required else "`input`",
        minimum=0,
        maximum=100_000,
        example=example,
        about=f"USD for a million {about}.",
    )


PRICE: Final = {
    "input": _usd("3", "input tokens", required=True),
    "output": _usd("15", "output tokens", required=True),
    "cached": _usd("0.3", "input tokens that are read from the cache"),
    "cache_write": _usd("3.75", "input tokens that are written to the cache"),
}

MODEL: Final = {
    "openai": Key(
        shape="line", example="gpt-5-mini", about="A model behind an OpenAI-compatible endpoint."
    ),
    "anthropic": Key(shape="line", example="claude-sonnet-4-5", about="A model of Anthropic."),
    "gemini": Key(
        shape="line", example="gemini-2.5-flash", about="A model of Google's Gemini API."
    ),
    "provider": Key(
        shape="line", example="mistral", about="Any other provider of any-llm-sdk; needs `model`."
    ),
    **OPENAI,
    "model": Key(shape="line", example="mistral-large-latest", about="The model of `provider`."),
    "base_url": structs.replace(
        OPENAI["base_url"], default="the provider's", about="Base URL of the endpoint."
    ),
    "rounds": structs.replace(
        OPENAI["rounds"],
        default="the handler's",
        about="Maximum number of model requests in a turn whose chain starts with this model.",
    ),
    "price": Key(
        shape="table", of="price", default="from genai-prices", about="The model's prices."
    ),
    "context_tokens": Key(
        shape="integer",
        default="from genai-prices, else 128000",
        minimum=1000,
        maximum=100_000_000,
        example="32000",
        about="Size of the model's context, in tokens.",
    ),
}
