"""Migration: edits the stored revisions that use a value which company files no longer allow."""

import re
from collections.abc import Iterator
from functools import partial
from typing import Final

import msgspec
import structlog
import yaml
from msgspec import structs

from crewlet.broker.coordination.store import CONFIG, Entry, Store
from crewlet.broker.upgrade import Step, Upgrade
from crewlet.node.revisions.revision import decoded, digest_of, encoded

_MAY_HAVE_AUTO: Final = re.compile(r"""sandbox["']?\s*:\s*(&\S+\s+)?["']?auto""")
"""A quick test for `sandbox: auto`, also quoted or with an anchor. It saves most parses."""


log = structlog.get_logger(__name__)


async def _replace_sandbox_auto(upgrade: Upgrade) -> None:
    rows = await upgrade.store.list(CONFIG)
    revisions = [row for row in rows if row.key == "active" or row.key.startswith("past.")]
    await upgrade.each(revisions, partial(_convert, upgrade.store))


REPLACE_SANDBOX_AUTO: Final = Step("sandbox_auto", _replace_sandbox_auto)


async def _convert(store: Store, row: Entry) -> None:
    try:
        stored = decoded(row.value)
    except msgspec.MsgspecError as error:
        log.warning("revision_unreadable", key=row.key, error=str(error))
        return
    if (text := _without_auto(stored.source_text)) != stored.source_text:
        revision = structs.replace(stored, source_text=text, digest=digest_of(text))
        await store.put(CONFIG, row.key, encoded(revision))


def _without_auto(text: str) -> str:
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
