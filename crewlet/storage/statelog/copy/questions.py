"""Runs one read on this node's copy of a state log, and says what its result may lack.

It may lack the effect of records that this build could not read.
"""

from typing import Any

from msgspec import Struct

from crewlet.storage.statelog import schema, scope
from crewlet.storage.statelog.answers import Incomplete
from crewlet.storage.statelog.domain import Question, Rejected, Tables
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.refusals import ReadRefused


def ask[A: Struct, R](
    tables: Tables, stream: str, question: Question[A, R], args: A
) -> tuple[R, Position, Incomplete | None]:
    """Return the result, the checkpoint that it is from, and what it may lack."""
    generation, seq, retained = schema.head(tables)
    missing = coverage(tables, stream, question, args) if retained else None
    return question.run(tables, args), Position(stream, generation, seq), missing


def coverage[A: Struct](
    tables: Tables, stream: str, question: Question[A, Any], args: A
) -> Incomplete | None:
    """Describe the retained records that could change the answer, or return None if none could.

    A list can be returned as incomplete, but a read of one object (`point`) raises ReadRefused.
    """
    if schema.retained_at(tables, scope.EVERYTHING) is not None:
        raise ReadRefused("deferred_scope_unknown")
    try:
        paths = question.scope(tables, args)
    except Rejected:
        paths = ()  # the object is unknown here, and any retained record may create it
    found = schema.incomplete(tables, stream, paths)
    if found is not None and question.point:
        raise ReadRefused("deferred", f"the first one is {found.start}")
    return found
