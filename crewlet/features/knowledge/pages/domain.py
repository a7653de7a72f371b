"""The knowledge base as a domain of the state log."""

from typing import Final

from crewlet.features.knowledge.pages import commands, compaction, names, questions
from crewlet.features.knowledge.pages.apply import apply
from crewlet.features.knowledge.pages.schema import SCHEMA
from crewlet.framework.domains.written_by import TURNS, written_by
from crewlet.storage.statelog.corpus import Corpus
from crewlet.storage.statelog.domain import Domain

_WRITTEN: Final = written_by(
    names.DOMAIN,
    "SELECT 'the page ' || id,"  # noqa: S608
    " printf('crewlet page trash %s && crewlet page purge %s', id, id)"
    f" FROM page WHERE id IN (SELECT page FROM revision WHERE turn IN {TURNS}) ORDER BY id",
)

PAGES: Final = Domain(
    name=names.DOMAIN,
    stream="CREWLET_PAGES_LOG",
    version=1,
    # JSON doubles a body of quotes or line breaks, and the record also lists its links.
    max_record_bytes=3 * names.MAX_BODY_BYTES,
    schema=SCHEMA,
    apply=apply,
    migrate=compaction.migrate,
    commands=(
        commands.SET_SPACE,
        commands.CREATE,
        commands.CHANGE,
        commands.MARK_DUE,
        commands.PURGE,
    ),
    questions=(
        questions.GET,
        questions.LIST,
        questions.DUE,
        questions.SPACES,
        questions.SPACE_KEYS,
        questions.STATE,
        questions.PREVIEW,
        questions.REVISIONS,
        questions.DIFF,
        questions.SEARCH,
        _WRITTEN,
    ),
    corpus=Corpus(
        stamps="SELECT id, stamp FROM page",
        document="SELECT space, title, text FROM page JOIN body ON body.page = id "
        "AND body.version = text_version WHERE id = ? AND NOT trashed",
    ),
)
