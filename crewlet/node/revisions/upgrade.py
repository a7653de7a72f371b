"""Upgrades a stored revision that uses a value which company files no longer allow."""

import re
from collections.abc import Iterator
from typing import Final

import yaml

_MAY_HAVE_AUTO: Final = re.compile(r"""sandbox["']?\s*:\s*(&\S+\s+)?["']?auto""")
"""A quick test for `sandbox: auto`, also quoted or with an anchor. It saves most parses."""


def upgraded(text: str) -> str:
    """Replace each `sandbox: auto`, which releases up to 0.9.1 accepted, with the default."""
    if _MAY_HAVE_AUTO.search(text) is None:
        return text
    try:
        values = list(_sandbox_values(yaml.compose(text, yaml.SafeLoader)))
    except yaml.YAMLError:  # the company's reader says what is wrong
        return text
    spans = {(one.start_mark.index, one.end_mark.index) for one in values if one.value == "auto"}
    for start, end in sorted(spans, reverse=True):
        before, _, after = text[start:end].rpartition("auto")
        text = f"{text[:start]}{before}required{after}{text[end:]}"
    return text


def _sandbox_values(level: yaml.Node | None) -> Iterator[yaml.Node]:
    """Yield the value of `workspace.sandbox` at this level of the file, and at all below it."""
    if sandbox := _value(_value(level, "workspace"), "sandbox"):
        yield sandbox
    for key in ("roles", "units", "children"):
        if isinstance(inner := _value(level, key), yaml.SequenceNode):
            for one in inner.value:
                yield from _sandbox_values(one)


def _value(table: yaml.Node | None, key: str) -> yaml.Node | None:
    entries = table.value if isinstance(table, yaml.MappingNode) else ()
    return next((value for name, value in entries if name.value == key), None)
