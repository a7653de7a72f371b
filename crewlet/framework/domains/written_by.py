"""Lists what some turns have published in a state log, such as items or pages.

An erasure does not remove these, and tells the person that they stay.
"""

from typing import Final

import msgspec
from msgspec import Struct

from crewlet.common.task_status import Kept
from crewlet.storage.statelog.domain import Question, Tables
from crewlet.storage.statelog.service import StateLogService

NAME: Final = "written_by"

TURNS: Final = "(SELECT value FROM json_each(?))"
"""A subquery that yields the ids of the turns, for `WHERE turn IN ...`."""


class Turns(Struct, frozen=True):
    ids: tuple[str, ...]


def written_by(domain: str, sql: str) -> Question[Turns, list[Kept]]:
    """Declare the read that lists what some turns have published in the state log `domain`.

    For each row that a turn in TURNS has written, `sql` must select the two fields of `Kept`: a
    description, and the command that removes the row.
    """

    def run(tables: Tables, turns: Turns) -> list[Kept]:
        return [Kept(*row) for row in tables.all(sql, (msgspec.json.encode(turns.ids).decode(),))]

    return Question(domain, NAME, Turns, list[Kept], lambda tables, turns: (), run)


async def published_by(logs: StateLogService, turns: set[str]) -> list[Kept]:
    """Return what these turns have published in all logs that are in use. Raises ReadRefused."""
    asked = [one for domain in logs.domains() for one in domain.questions if one.name == NAME]
    args = Turns(tuple(sorted(turns)))
    answers = [await logs.read(question, args, surface="operator") for question in asked if turns]
    return [kept for answer in answers for kept in answer.value]
