"""Artifacts as a domain of the state log."""

from __future__ import annotations

from typing import Final

from crewlet.features.artifacts.files import commands, names, questions
from crewlet.features.artifacts.files.apply import apply
from crewlet.features.artifacts.files.schema import SCHEMA
from crewlet.storage.statelog.domain import Domain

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
    ),
)
