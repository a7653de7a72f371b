"""The tracker as a domain of the state log."""

from typing import Final

from crewlet.features.work.tracker.attachments import UNSHARED
from crewlet.features.work.tracker.reads.affected import AFFECTED
from crewlet.features.work.tracker.reads.ancestry import ANCESTRY_QUESTIONS
from crewlet.features.work.tracker.reads.copied import COPIED_FROM
from crewlet.features.work.tracker.reads.dossier import DOSSIER
from crewlet.features.work.tracker.reads.plans import MEMBERSHIP, WAITING_PLANS
from crewlet.features.work.tracker.reads.progress import CLOSED, OPEN, OPEN_AMONG
from crewlet.features.work.tracker.reads.questions import QUESTIONS
from crewlet.features.work.tracker.reads.surroundings import SURROUNDINGS
from crewlet.features.work.tracker.reads.undoing import UNDOABLE
from crewlet.features.work.tracker.schema import CORPUS, NAME, SCHEMA, STREAM
from crewlet.features.work.tracker.writes.apply import apply
from crewlet.features.work.tracker.writes.commands import COMMANDS
from crewlet.features.work.tracker.writes.undoing import NOTE_UNDO
from crewlet.framework.domains.written_by import TURNS, written_by
from crewlet.storage.statelog.domain import Domain

_WRITTEN: Final = written_by(
    NAME,
    "SELECT 'the item ' || key, 'crewlet work purge ' || key FROM item"  # noqa: S608 - constants
    f" WHERE id IN (SELECT item FROM history WHERE turn IN {TURNS}) ORDER BY opened",
)
"""For an erasure: the items that given turns wrote to, each with the command that deletes it."""

TRACKER: Final = Domain(
    name=NAME,
    stream=STREAM,
    version=1,
    max_record_bytes=1024 * 1024,
    schema=SCHEMA,
    apply=apply,
    commands=(*COMMANDS, NOTE_UNDO),
    questions=(
        *QUESTIONS,
        OPEN,
        OPEN_AMONG,
        CLOSED,
        SURROUNDINGS,
        AFFECTED,
        UNSHARED,
        *ANCESTRY_QUESTIONS,
        DOSSIER,
        MEMBERSHIP,
        WAITING_PLANS,
        UNDOABLE,
        COPIED_FROM,
        _WRITTEN,
    ),
    corpus=CORPUS,
)
