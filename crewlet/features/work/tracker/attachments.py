"""The files that an item's texts link. Another feature stores them, and provides `Attachments`."""

import re
from collections.abc import Iterable, Sequence
from typing import Any, Final, Protocol, runtime_checkable

from crewlet.features.work.tracker.arguments import Purge
from crewlet.features.work.tracker.items import by_key, check_version
from crewlet.features.work.tracker.schema import NAME
from crewlet.framework.domains.parts import LogAccess
from crewlet.storage.statelog.domain import Question, Tables

_LINK: Final = re.compile(r"\]\(#/artifacts/([0-9a-f]{16})\)")
"""A Markdown link to a stored file, such as `[log](#/artifacts/0123456789abcdef)`."""
_LINKING: Final = """SELECT item, text FROM (
    SELECT item, text FROM body UNION ALL SELECT item, text FROM comment
    UNION ALL SELECT item, old FROM history WHERE field = 'body'
) WHERE instr(text, '](#/artifacts/')"""
"""Finds each text that has such a link: bodies, comments and earlier versions of bodies."""


@runtime_checkable
class Attachments(Protocol):
    """Stores the files that people attach to items."""

    async def shown(
        self, access: LogAccess, ids: Sequence[str], offset: int = 0
    ) -> dict[str, Any]: ...

    async def purge(self, access: LogAccess, item: Purge) -> None: ...


def attachments_of(access: LogAccess) -> Attachments | None:
    stores = (one for one in access.provided if isinstance(one, Attachments))
    return next(stores, None) if access.company.artifacts else None


def linked_in(texts: Iterable[str]) -> list[str]:
    """Return the ids of the artifacts that the texts link, the last one first."""
    return list(dict.fromkeys(id for text in texts for id in _LINK.findall(text)))[::-1]


class Purging(Purge, kw_only=True):
    """The purge of an item. `uploaded` has the ids of the files that were uploaded for it."""

    uploaded: tuple[str, ...] = ()


def _unshared(tables: Tables, args: Purging) -> list[str]:
    """Return the attachments that can be deleted with the item.

    Those are the ones that it links, or that are in `args.uploaded`, and that no other item links.
    """
    item = by_key(tables, args.key)
    check_version(item, args.if_match)
    rows = tables.all(_LINKING)
    own = {*args.uploaded, *linked_in(text for id, text in rows if id == item.id)}
    return sorted(own.difference(linked_in(text for id, text in rows if id != item.id)))


UNSHARED: Final = Question(NAME, "unshared", Purging, list[str], lambda tables, args: (), _unshared)
