"""Artifacts as a domain of the state log."""

from typing import Final

from crewlet.features.artifacts.files import commands, names, questions
from crewlet.features.artifacts.files.apply import apply
from crewlet.features.artifacts.files.schema import SCHEMA
from crewlet.framework.domains.written_by import TURNS, written_by
from crewlet.storage.statelog.domain import Domain

_WRITTEN: Final = written_by(
    names.DOMAIN,
    "SELECT 'the artifact ' || id,"  # noqa: S608 - constants
    " printf('crewlet artifact trash %s && crewlet artifact purge %s', id, id) FROM artifact"
    f" WHERE id IN (SELECT artifact FROM version WHERE turn IN {TURNS}) ORDER BY id",
)
"""For an erasure: the artifacts that given turns wrote, each with the command that deletes it."""

ARTIFACTS: Final = Domain(
    name=names.DOMAIN,
    stream=names.STREAM,
    version=1,
    max_record_bytes=256 * 1024,
    schema=SCHEMA,
    apply=apply,
    commands=(
        commands.STAGE,
        commands.ADD_VERSION,
        commands.TRASH,
        commands.PURGE,
        commands.PURGE_AT_ONCE,
        commands.SHARE,
        commands.COLLECT,
    ),
    questions=(
        questions.LIST,
        questions.SHOW,
        questions.LOCATE,
        questions.SHARED,
        questions.CONTENTS,
        questions.STRAYS,
        _WRITTEN,
    ),
)
