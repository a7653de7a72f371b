"""What is known about vendors' model names: which to recommend, which have ended, which think.

A name may carry a router's or a cloud's prefix (`openai/`, `us.anthropic.`) and a date.
"""

import re
from datetime import date
from typing import Final

CURRENT: Final = {
    "anthropic": "claude-sonnet-5-6",
    "openai": "gpt-6.1-terra",
    "gemini": "gemini-helium",
}
"""The model of each vendor that `init` proposes, and that examples and documents name."""

RETIRED: Final = {
    # The package anthropic 2.25.0 lists none of these but Opus 4.5, with its date. For the others,
    # the date is that of Sonnet 4.5, the last to end.
    r"claude-(2|3|instant)[\w.-]*|claude-(sonnet|opus)-4(-[01])?": date(2026, 11, 30),
    r"claude-sonnet-4-5": date(2026, 11, 30),
    r"claude-opus-4-5": date(2027, 1, 22),
    # The package openai 3.80.0, `types/shared/chat_model.py`.
    r"gpt-5(\.[1-3])?-chat|gpt-5\.1-codex|chatgpt-4o|codex-mini": date(2026, 8, 10),
    r"gpt-3\.5-turbo|gpt-4(-turbo)?|gpt-4\.1-nano|o1|o[134]-mini": date(2026, 10, 23),
    r"gpt-5(-mini|-nano)?|o3": date(2026, 12, 11),
    r"gpt-4o(-mini)?|gpt-4\.1(-mini)?": date(2027, 1, 14),
    r"gpt-5\.1|gpt-5\.4-nano": date(2027, 4, 1),
    # Google's announcement for Gemini 2.5, as quoted in issue 2794 of mozilla/sumo.
    r"gemini-(1\.[05]|2\.[05])-(pro|flash|flash-lite)": date(2026, 10, 16),
}
"""Patterns of names, and the day from which their vendor refuses them at the latest."""

VERSION_IF_UNSTATED: Final = (99, 0)
"""The version of a model whose name has none, such as `gemini-helium` or `claude-opus-latest`."""

_FAMILY: Final = re.compile(
    r"\b(claude|gpt|gemini)-(?:[a-z]+-)?([1-9]|[12]\d)(?![\db])(?:[.-](\d\d?)(?![\db]))?"
)
"""The family, major and minor version in a name such as `claude-sonnet-4-5` or `gpt-5.1`."""
_START: Final = r"(?:^|[/.~])"
_WITHOUT_VERSION: Final = re.compile(rf"{_START}(claude|gpt|gemini)-(?!oss|neo|j\b|sw3)[a-z]")
"""The exceptions are models with open weights."""
_OTHER_PAID: Final = re.compile(
    rf"{_START}(o\d\b|chatgpt-|codex-|gpt-\d\d|grok-(?![12]\b)|sonar\b|nova-|mistral-medium"
    r"|deepseek-(chat|reasoner)$|qwen[\d.]*-(\w+-)?(max|plus|turbo)\b|(sonnet|opus|haiku|fable)\b)"
)
_THINKS_FROM: Final = {"claude": (5, 0), "gpt": (5, 0), "gemini": (2, 5)}
"""The first version of each family that reasons without being asked to."""


def retired_on(model: str) -> date | None:
    """Return the day on which the vendor ends this model, if that is known."""
    name = re.sub(r"-(latest|\d{8}|\d{4}-\d\d-\d\d)$", "", model)
    return next((day for names, day in RETIRED.items() if re.fullmatch(names, name)), None)


def family_of(model: str, assumed: str = "") -> tuple[str, tuple[int, int]]:
    """Return `claude`, `gpt` or `gemini` and the version; `("", (0, 0))` for any other model.

    With `assumed`, any other model counts as the newest of that family.
    """
    if match := _FAMILY.search(model.lower()):
        return match[1], (int(match[2]), int(match[3] or 0))
    family = match[1] if (match := _WITHOUT_VERSION.search(model.lower())) else assumed
    return family, VERSION_IF_UNSTATED if family else (0, 0)


def thinks_by_default(model: str, assumed: str = "") -> bool:
    """Whether the model may reason before it answers although no effort is set."""
    family, version = family_of(model, assumed)
    return bool(family) and version >= _THINKS_FROM[family]


def current_of(model: str, assumed: str = "") -> str:
    """Return the current model of this one's vendor, or '' if the name shows none.

    A name such as `qwen3-claude-4.6-distilled` only mentions a vendor's model.
    """
    match = re.search(rf"{_START}(claude|gpt|gemini)-", model.lower())
    family = family_of(model)[0] if match else assumed
    return next((one for one in CURRENT.values() if family and one.startswith(family)), "")


def is_paid(model: str) -> bool:
    """Whether the model is known to have no open weights, so that no server runs it for free."""
    return bool(current_of(model) or _OTHER_PAID.search(model.lower()))
