"""The steps of the migration to the current storage format, in the order in which they run."""

from __future__ import annotations

from typing import Final

from crewlet.agents.transcripts import upgrade as transcripts
from crewlet.broker.upgrade import Step
from crewlet.node.features import FEATURE_STEPS

STEPS: Final[tuple[Step, ...]] = (
    transcripts.MOVE_LOGS,
    *FEATURE_STEPS,
)
