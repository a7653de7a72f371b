"""Finds and deletes the questions that an erased conversation has led to."""

from collections.abc import Iterable
from typing import Final

from crewlet.broker.coordination.store import Store
from crewlet.broker.coordination.table import Row
from crewlet.features.delegation.a2a.channel import Channel, is_channel_id
from crewlet.features.delegation.a2a.closing import ChannelCloser
from crewlet.features.delegation.a2a.store import ROWS
from crewlet.framework.erasure import Eraser, TableIndex, parts_of_question
from crewlet.storage.event_store.scope import Part, Scope


async def _names_in(row: Row[Channel]) -> Iterable[str]:
    one = row.value
    return one.asked_in, one.root.partition("/")[2], one.turn_id


INDEX: Final = TableIndex("askers", ROWS, _names_in)


class QuestionEraser(Eraser):
    tables = (ROWS,)
    indexes = (INDEX,)

    def __init__(self, store: Store, closer: ChannelCloser) -> None:
        self._store = store
        self._closer = closer

    async def find(self, scope: Scope) -> Iterable[Part]:
        """Return the conversation's questions to colleagues, from their stored rows.

        The events alone are not enough: a question may still be open after the events of the turn
        that asked it have expired.
        """
        parts = []
        for one in (row.value for row in await INDEX.rows_of(self._store, scope)):
            is_own = scope.is_own(one.asker, one.asked_in) or scope.is_root(one.root)
            if is_own or one.turn_id in scope.turns:
                parts += parts_of_question(one.id, one.asker, one.target)
                if one.closed_at is None:  # the asker's tasks still wait for the answer
                    parts += [Part("open", one.asker, task.id) for task in one.tasks]
        return parts

    def stop_here(self, scope: Scope) -> bool:
        return self._closer.withhold(scope.questions)

    async def erase(self, scope: Scope) -> None:
        for id in sorted(filter(is_channel_id, scope.questions)):
            await ROWS.delete(self._store, id)
