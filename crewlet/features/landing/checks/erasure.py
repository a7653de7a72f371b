"""Removes an erased conversation's texts from the landings of its branches.

The branches stay. So does the record of who has objected and when, so that an erasure cannot let
work merge.
"""

from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from msgspec.structs import replace

from crewlet.broker.coordination.unreadable import UnreadableRow
from crewlet.common.task_status import Kept
from crewlet.common.wording import argument
from crewlet.features.landing.checks.machine.landing import Landing, Post, Wake
from crewlet.features.landing.checks.merging.controllers import LandingControllers
from crewlet.features.landing.checks.storage.acts import IN_CONVERSATIONS, conversation_key
from crewlet.features.landing.checks.storage.landings import BY_BRANCH, BY_ITEM, MERGED, table_of
from crewlet.framework.erasure import Eraser
from crewlet.framework.feature import Host
from crewlet.storage.event_store.scope import Part, Scope


class LandingEraser(Eraser):
    tables = (BY_BRANCH, BY_ITEM, MERGED)

    def __init__(self, host: Host, controllers: LandingControllers) -> None:
        self._host = host
        self._store = host.store
        self._controllers = controllers

    async def find(self, scope: Scope) -> Iterable[Part]:
        """Return the notes to the conversation's turns. Requests quote them as they do messages."""
        found: list[Part] = []
        for handle, name in scope.of("log") if self._host.company().has_merges else ():
            with suppress(UnreadableRow):
                row = await IN_CONVERSATIONS.get(self._store, conversation_key(handle, name))
                notes = (x for x in (row.acts if row else ()) if x.operation and x.at <= scope.at)
                found += (Part("message", handle, one.event_id) for one in notes)
        return found

    async def kept(self, scope: Scope) -> Iterable[Kept]:
        from crewlet.features.landing.checks.lineage.quoted import items_quoting  # slow to import

        landings = [x for x in await BY_BRANCH.values(self._store) if _has_worked_on(scope, x)]
        kept = [
            Kept(f"the commits of {landing.branch} in {landing.repo}")
            for landing in landings
            if landing.head
        ]
        if scope.handle:  # without one it is an item's conversation, and not a chat
            keys = await items_quoting(self._host, scope.handle, scope.conversation, scope.messages)
            kept += [Kept(f"the item {key}", f"crewlet work purge {argument(key)}") for key in keys]
        return kept

    async def erase(self, scope: Scope) -> None:
        redacted = partial(without_text, scope)
        for table in self.tables:
            for row in await table.rows(self._store):
                if _has_worked_on(scope, row.value) or redacted(row.value) != row.value:
                    # A row without an item may expire, and must still do so after this write.
                    view = table_of(row.value) if table is BY_BRANCH else table
                    await view.redact(self._store, row.key, redacted)

    async def erase_here(self, scope: Scope) -> None:
        for controller in self._controllers.all():
            for landings in (controller.landings, controller.unmerged):
                landings.update(
                    {id: without_text(scope, landing) for id, landing in landings.items()}
                )


def without_text(scope: Scope, landing: Landing) -> Landing:
    """Return the landing without the conversation's texts.

    If the conversation did the work, the landing loses the agent's answer, the check's output and
    the text of all objections. If the conversation only filed or asked for the work, the landing
    loses the text of the objections that were written in that conversation.
    """
    is_own = _has_worked_on(scope, landing)
    objections = landing.quoted_objections and tuple(
        replace(one, text="") if is_own or one.event_id in scope.messages else one
        for one in landing.quoted_objections
    )
    if not is_own:
        return replace(landing, quoted_objections=objections)
    check = landing.check and replace(landing.check, output="")
    return replace(
        landing,
        work=replace(landing.work, check=check),
        answer="",
        description="",
        quoted_objections=objections,
        effects=tuple(one for one in landing.effects if not isinstance(one, Post | Wake)),
    )


def _has_worked_on(scope: Scope, landing: Landing) -> bool:
    """Whether the branch is the work of the conversation, or of a colleague that it has asked."""
    origin = landing.last_turn.origin
    is_own = scope.is_own(landing.seat, landing.last_turn.conversation) or scope.is_root(
        origin.root
    )
    return is_own or origin.turn_id in scope.turns
