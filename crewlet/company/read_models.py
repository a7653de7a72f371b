"""Reads and validates the `models` section."""

from __future__ import annotations

import re
from typing import Final

from msgspec import structs

from crewlet.company.handlers import read_endpoint
from crewlet.company.models import BASE_URLS, OWN_CLIENT, PROVIDER_KEYS, ModelSpec, Price
from crewlet.company.problems import Report
from crewlet.company.reader import SectionValues

_PROVIDER: Final = re.compile(r"[a-z][a-z0-9_]*")
_OWN_CLIENT_ONLY: Final = ("api", "extra_body")


def read_models(company: SectionValues, report: Report) -> dict[str, ModelSpec]:
    """Return the company's models by name."""
    return {name: _model(name, one, report) for name, one in company.named("models").items()}


def provider_of(record: SectionValues) -> tuple[str, str]:
    """Return the provider of an entry, and the key that names it."""
    key = next((key for key in PROVIDER_KEYS if record.has(key)), OWN_CLIENT)
    return record.line(key) if key == "provider" else key, key


def _model(name: str, record: SectionValues, report: Report) -> ModelSpec:
    provider, key = provider_of(record)
    _check(record, provider, key, report)
    endpoint = read_endpoint(record, report)
    if provider != OWN_CLIENT and not record.has("base_url"):
        endpoint = structs.replace(endpoint, base_url=BASE_URLS.get(provider, ""))
    return ModelSpec(
        name=name,
        provider=provider,
        endpoint=structs.replace(endpoint, model=endpoint.model or record.line(key)),
        price=_price(record.record("price")),
        context_tokens=int(record.number("context_tokens", 0)) or None,
        rounds=int(record.number("rounds", 0)) or None,
    )


def _check(record: SectionValues, provider: str, key: str, report: Report) -> None:
    stated = [f"`{one}`" for one in PROVIDER_KEYS if record.has(one)]
    if len(stated) != 1:
        needed = "exactly one of `openai`, `anthropic`, `gemini` and `provider` is needed"
        report.add(record.mark, record.path, f"{needed}; found {' and '.join(stated) or 'none'}")
        return
    if key != "provider" and record.has("model"):
        report.add(*record.at("model"), f"`{key}` already names the model; leave `model` out")
    if key == "provider" and not record.has("model"):
        report.add(record.mark, record.path, "the key 'model' is missing; `provider` needs it")
    if provider and _PROVIDER.fullmatch(provider) is None:
        problem = f"{record.written(key)} is not a provider's name; write it like `mistral`"
        report.add(*record.at(key), problem)
    if provider in BASE_URLS and not record.has("key"):
        example = f'key: "${{{provider.upper()}_API_KEY}}"'
        report.add(record.mark, record.path, f"the key 'key' is missing; for example `{example}`")
    for name in _OWN_CLIENT_ONLY:
        if provider != OWN_CLIENT and record.has(name):
            report.add(*record.at(name), f"only an `openai` model takes `{name}`; leave it out")


def _price(record: SectionValues | None) -> Price | None:
    if record is None:
        return None
    cached, written = (
        record.number(key, 0) if record.has(key) else None for key in ("cached", "cache_write")
    )
    return Price(record.number("input", 0), record.number("output", 0), cached, written)
