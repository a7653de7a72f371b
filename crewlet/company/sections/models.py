"""`models`: the named models that handlers use."""

import re
from typing import Final

from msgspec import Struct, structs

from crewlet.company.key import Key
from crewlet.company.model_names import CURRENT
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues
from crewlet.company.section import CompanySection, Field, labelled
from crewlet.company.sections.endpoint import (
    OPENAI,
    ModelEndpoint,
    read_endpoint,
    without_temperature,
)

OWN_CLIENT: Final = "openai"
"""The provider that crewlet's own client serves. All others need the extra `agents`."""


BASE_URLS: Final = {
    "anthropic": "https://api.anthropic.com",
    "gemini": "https://generativelanguage.googleapis.com",
}

ANTHROPIC_VERSION: Final = "2026-10-21"
EARLY_BEDROCK_VERSION: Final = "bedrock-2023-05-31"
"""The API version for a Claude before 4.7 on Bedrock; see Anthropic's migration guide."""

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

    @property
    def speaks_anthropic(self) -> bool:
        """Whether its requests are those of Anthropic's Messages API."""
        is_at_bedrock = self.provider == "bedrock" and "anthropic." in self.endpoint.model
        return is_at_bedrock or self.provider.endswith("anthropic")

    @property
    def anthropic_version(self) -> str:
        """The version of that API which the platform has for this model."""
        is_early = self.provider == "bedrock" and (0, 0) < self.endpoint.family[1] < (4, 7)
        return EARLY_BEDROCK_VERSION if is_early else ANTHROPIC_VERSION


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
    "openai": Key(example=CURRENT["openai"], about="A model behind an OpenAI-compatible endpoint."),
    "anthropic": Key(example=CURRENT["anthropic"], about="A model of Anthropic."),
    "gemini": Key(example=CURRENT["gemini"], about="A model of Google's Gemini API."),
    "provider": Key(example="mistral", about="Any other provider of any-llm-sdk; needs `model`."),
    **OPENAI,
    "model": Key(example="mistral-large-latest", about="The model of `provider`."),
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
        default="from the server or genai-prices, else 128000",
        minimum=1000,
        maximum=100_000_000,
        example="32000",
        about="Size of the model's context, in tokens.",
    ),
}


_PROVIDER: Final = re.compile(r"[a-z][a-z0-9_]*")
_OWN_CLIENT_ONLY: Final = ("api", "extra_body")


def read_models(company: SectionValues, report: Report) -> dict[str, ModelSpec]:
    """Return the company's models by name."""
    return {name: _model(name, one, report) for name, one in company.named("models").items()}


def provider_of(record: SectionValues) -> tuple[str, str]:
    """Return the provider of an entry of `models`, and the key that names it.

    `anthropic: MODEL` gives `("anthropic", "anthropic")`, and `provider: mistral` gives
    `("mistral", "provider")`.
    """
    key = next((key for key in PROVIDER_KEYS if record.has(key)), OWN_CLIENT)
    return record.line(key) if key == "provider" else key, key


def _model(name: str, record: SectionValues, report: Report) -> ModelSpec:
    provider, key = provider_of(record)
    _check(record, provider, key, report)
    key = "model" if key == "provider" else key
    endpoint = read_endpoint(record, report, key, _assumed_family(provider, record, key))
    if provider != OWN_CLIENT and not record.has("base_url"):
        endpoint = structs.replace(endpoint, base_url=BASE_URLS.get(provider, ""))
    price = record.record("price")
    spec = ModelSpec(
        name=name,
        provider=provider,
        endpoint=endpoint,
        price=None if price is None else price.onto(Price(0, 0)),
        context_tokens=int(record.number("context_tokens", 0)) or None,
        rounds=int(record.number("rounds", 0)) or None,
    )
    if endpoint.temperature is None or not _refuses_temperature(spec):
        return spec
    when = f"in version {spec.anthropic_version} of Anthropic's API"
    return structs.replace(spec, endpoint=without_temperature(endpoint, record, report, when))


def _assumed_family(provider: str, record: SectionValues, key: str) -> str:
    """Return the family to assume if the model's name shows none.

    It is '' for a gateway, which may serve any model, and for Gemma, which Gemini's API also
    serves.
    """
    if provider in ("azureanthropic", "vertexaianthropic"):
        return "claude"
    is_at_vendor = record.line("base_url").rstrip("/") in ("", BASE_URLS.get(provider))
    if not is_at_vendor or "gemma" in record.line(key):
        return ""
    return {"anthropic": "claude", "gemini": "gemini"}.get(provider, "")


def _refuses_temperature(spec: ModelSpec) -> bool:
    """Whether the model is a Claude whose requests must not have `temperature`.

    ANTHROPIC_VERSION always refuses it, and EARLY_BEDROCK_VERSION only if the model thinks.
    """
    if not spec.speaks_anthropic or spec.endpoint.family[0] != "claude":
        return False
    thinks = spec.endpoint.reasoning_effort not in ("", "auto", "none")
    return thinks or spec.anthropic_version == ANTHROPIC_VERSION


def _check(record: SectionValues, provider: str, key: str, report: Report) -> None:
    stated = [f"`{one}`" for one in PROVIDER_KEYS if record.has(one)]
    if len(stated) != 1:
        needed = "exactly one of `openai`, `anthropic`, `gemini` and `provider` is needed"
        report.add(
            record.location, record.path, f"{needed}; found {' and '.join(stated) or 'none'}"
        )
        return
    if key != "provider" and record.has("model"):
        report.add(*record.at("model"), f"`{key}` already names the model; leave `model` out")
    if key == "provider" and not record.has("model"):
        report.add(record.location, record.path, "the key 'model' is missing; `provider` needs it")
    if provider and _PROVIDER.fullmatch(provider) is None:
        problem = f"{record.written(key)} is not a provider's name; write it like `mistral`"
        report.add(*record.at(key), problem)
    if provider in BASE_URLS and not record.has("key"):
        example = f'key: "${{{provider.upper()}_API_KEY}}"'
        report.add(
            record.location, record.path, f"the key 'key' is missing; for example `{example}`"
        )
    for name in _OWN_CLIENT_ONLY:
        if provider != OWN_CLIENT and record.has(name):
            report.add(*record.at(name), f"only an `openai` model takes `{name}`; leave it out")


SECTION: Final = CompanySection(
    tables={
        "company": {
            "models": Key(
                shape="named", of="model", about="The models that handlers use, by name."
            ),
        },
        "model": MODEL,
        "price": PRICE,
    },
    fields={
        "models": Field(
            lambda company, seats: read_models(company, seats.report), labelled("model")
        )
    },
)
