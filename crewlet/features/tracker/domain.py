"""The tracker as a domain of the state log."""

from __future__ import annotations

from typing import Final

from crewlet.features.tracker.apply import apply
from crewlet.features.tracker.attachments import UNSHARED
from crewlet.features.tracker.commands import COMMANDS
from crewlet.features.tracker.progress import CLOSED, OPEN, OPEN_AMONG
from crewlet.features.tracker.questions import QUESTIONS
from crewlet.features.tracker.schema import CORPUS, NAME, SCHEMA, STREAM
from crewlet.features.tracker.surroundings import SURROUNDINGS
from crewlet.storage.statelog.domain import Domain

TRACKER: Final = Domain(
    name=NAME,
    stream=STREAM,
    version=1,
    max_record_bytes=1024 * 1024,
    schema=SCHEMA,
    apply=apply,
    commands=COMMANDS,
    questions=(*QUESTIONS, OPEN, OPEN_AMONG, CLOSED, SURROUNDINGS, UNSHARED),
    corpus=CORPUS,
)
