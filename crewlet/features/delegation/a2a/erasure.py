"""Finds and deletes the questions that an erased conversation has led to."""

from collections.abc import Iterable

from crewlet.broker.coordination.store import Store
from crewlet.features.delegation.a2a.store import ROWS
from crewlet.framework.erasure import Eraser, parts_of_question
from crewlet.storage.event_store.scope import Part, Scope


class QuestionEraser(Eraser):
    tables = (ROWS,)

    def __init__(self, store: Store) -> None:
        self._store = store

    async def find(self, scope: Scope) -> Iterable[Part]:
        """Return the conversation's questions to colleagues, from their stored rows.

        The events alone are not enough: a question may still be open after the events of the turn
        that asked it have expired.
        """
        parts = []
        for one in await ROWS.values(self._store):
            is_own = scope.is_own(one.asker, one.asked_in) or scope.is_root(one.root)
            if is_own or one.turn_id in scope.turns:
                parts += parts_of_question(one.id, one.asker, one.target)
                if one.closed_at is None:  # the asker's tasks still wait for the answer
                    parts += [Part("open", one.asker, task.id) for task in one.tasks]
        return parts

    async def erase(self, scope: Scope) -> None:
        for id in scope.questions.intersection(await ROWS.keys(self._store)):
            await ROWS.delete(self._store, id)
