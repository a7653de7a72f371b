"""The steps of the migration to the current storage format, in the order in which they run."""

from typing import Final

from crewlet.agents.conversation import upgrade as agents
from crewlet.agents.conversation.transcripts import upgrade as transcripts
from crewlet.agents.upgrade import ADD_METADATA
from crewlet.broker.upgrade import Step
from crewlet.node.features import FEATURE_STEPS
from crewlet.node.revisions.upgrade import REPLACE_SANDBOX_AUTO
from crewlet.node.tasks.upgrade import ages, timers

STEPS: Final[tuple[Step, ...]] = (
    timers.REMOVE_RETURNED,  # first, because it concludes from the rows that have expired
    ages.REMOVE_AGES,
    transcripts.MOVE_LOGS,
    agents.KEEP_OPEN_TURNS,
    ADD_METADATA,
    REPLACE_SANDBOX_AUTO,  # before the steps that parse the active revision
    *FEATURE_STEPS,
)
