"""Removes an erased conversation's texts from the stored states of its branches.

The branches stay. So does the record of who has objected and when, so that an erasure cannot let
work merge.
"""

from collections.abc import Iterable
from functools import partial

from msgspec.structs import replace

from crewlet.common.task_status import Kept
from crewlet.common.wording import argument
from crewlet.features.landing.checks.keeper import Keepers
from crewlet.features.landing.checks.machine.row import Landing, Post, Wake
from crewlet.features.landing.checks.store import COPIES, MERGED, ROWS, table_of
from crewlet.framework.erasure import Eraser
from crewlet.framework.feature import Host
from crewlet.storage.event_store.scope import Scope


class LandingEraser(Eraser):
    tables = (ROWS, COPIES, MERGED)

    def __init__(self, host: Host, keepers: Keepers) -> None:
        self._host = host
        self._store = host.store
        self._keepers = keepers

    async def kept(self, scope: Scope) -> Iterable[Kept]:
        from crewlet.features.landing.checks.lineage.quoted import items_quoting  # slow to import

        everyone = await ROWS.values(self._store)
        rows = [row for row in everyone if _has_worked_on(scope, row)]
        kept = [Kept(f"the commits of {row.branch} in {row.repo}") for row in rows if row.head]
        if scope.handle:  # without one it is an item's conversation, and not a chat
            keys = await items_quoting(self._host, scope.handle, scope.conversation)
            # A message that names an item is quoted there too, wherever its work comes from.
            naming = (row for row in everyone if row.words != without_text(scope, row).words)
            keys = sorted({*keys, *(key for row in naming for key in row.keys)})
            kept += [Kept(f"the item {key}", f"crewlet work purge {argument(key)}") for key in keys]
        return kept

    async def erase(self, scope: Scope) -> None:
        redacted = partial(without_text, scope)
        for table in self.tables:
            for row in await table.rows(self._store):
                if _has_worked_on(scope, row.value) or redacted(row.value) != row.value:
                    # A row without an item may expire, and must still do so after this write.
                    view = table_of(row.value) if table is ROWS else table
                    await view.redact(self._store, row.key, redacted)

    async def erase_here(self, scope: Scope) -> None:
        for keeper in self._keepers.all():
            for rows in (keeper.rows, keeper.unmerged):
                rows.update({id: without_text(scope, row) for id, row in rows.items()})


def without_text(scope: Scope, row: Landing) -> Landing:
    """Return the row without the conversation's texts.

    If the conversation did the work, the row loses the agent's answer, the check's output and the
    text of all objections (`words`). If the conversation only filed or asked for the work, the row
    loses the text of the objections that were written in that conversation.
    """
    is_own = _has_worked_on(scope, row)
    words = row.words and tuple(
        replace(one, text="") if is_own or one.event_id in scope.messages else one
        for one in row.words
    )
    if not is_own:
        return replace(row, words=words)
    check = row.check and replace(row.check, output="")
    return replace(
        row,
        work=replace(row.work, check=check),
        answer="",
        description="",
        words=words,
        effects=tuple(one for one in row.effects if not isinstance(one, Post | Wake)),
    )


def _has_worked_on(scope: Scope, row: Landing) -> bool:
    """Whether the branch is the work of the conversation, or of a colleague that it has asked."""
    origin = row.source.origin
    is_own = scope.is_own(row.seat, row.source.conversation) or scope.is_root(origin.root)
    return is_own or origin.turn_id in scope.turns
