"""The tracker: work items with comments, links, history and cost, on one state log."""

from __future__ import annotations

from typing import Final

from crewlet.domains.tracker.apply import apply
from crewlet.domains.tracker.commands import COMMANDS
from crewlet.domains.tracker.questions import QUESTIONS
from crewlet.domains.tracker.schema import CORPUS, NAME, SCHEMA, STREAM
from crewlet.statelog.domain import Domain

TRACKER: Final = Domain(
    name=NAME,
    stream=STREAM,
    version=1,
    max_record_bytes=1024 * 1024,
    schema=SCHEMA,
    apply=apply,
    commands=COMMANDS,
    questions=QUESTIONS,
    corpus=CORPUS,
)
