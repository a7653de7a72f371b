"""Gives features the revisions of the company, as `framework.feature.Revisions` describes."""

from datetime import datetime
from pathlib import Path
from typing import Final

from actors.admin import Refused
from crewlet.broker.coordination.store import Conflict
from crewlet.company import Company
from crewlet.node.core import NodeCore
from crewlet.node.reconcile import RevisionReconciler, parse_text
from crewlet.node.revisions.revision import Revision
from crewlet.node.revisions.store import Active

NAME: Final = "company.yaml"


class RevisionAccess:
    """Implements `framework.feature.Revisions`, which documents each method."""

    def __init__(self, core: NodeCore, reconcile: RevisionReconciler) -> None:
        self.file: Path | None = core.current.file if core.alone else None
        self._current = core.current
        self._reconcile = reconcile

    @property
    def number(self) -> int:
        return self._current.status.number

    async def kept(self) -> list[Revision]:
        return await self._reconcile.revisions.all()

    async def undone(self, since: datetime) -> int | None:
        active = await self._reconcile.revisions.get(None)
        # A node's start may have replaced a revision by its own file, and so undone that revision.
        return active.number - 1 if active and active.undoes and active.at >= since else None

    async def text_of(self, number: int | None) -> str:
        if (revision := await self._reconcile.revisions.get(number)) is None:
            raise Refused("not_found", f"revision {number or 1} is not kept")
        return revision.source_text

    async def company_at(self, number: int) -> Company:
        return await self._reconcile.company_of((await self._active(number)).revision)

    async def parse(self, text: str) -> Company:
        return await parse_text(text, NAME, self._current.variables())

    async def check(self, text: str) -> tuple[Company, list[str]]:
        company, warnings = await self._reconcile.check_file(text, NAME)
        orphans = await self._reconcile.orphan_warning(company)
        return company, [*map(str, warnings), *filter(None, [orphans])]

    async def activate(self, company: Company, after: int, by: str) -> int:
        try:
            return (await self._reconcile.apply(company, await self._active(after), by)).number
        except Conflict:
            raise _outdated(after) from None

    async def _active(self, number: int) -> Active:
        """Return the active revision. Raises Refused unless it has this number."""
        if (active := await self._reconcile.revisions.active()) is None:
            why = "this company was built in Python and has no file to change"
            raise Refused("no_file", why, exit=3)
        if active.revision.number != number:
            raise _outdated(number)
        return active


def _outdated(number: int) -> Refused:
    why = f"the company has changed since revision {number}; read it again and repeat the change"
    return Refused("conflict", why, exit=3)
