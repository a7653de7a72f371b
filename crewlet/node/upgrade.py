"""The steps of the migration to the current storage format, in the order in which they run."""

from pathlib import Path
from typing import Final

from crewlet.agents.conversation import upgrade as agents
from crewlet.agents.conversation.transcripts import upgrade as transcripts
from crewlet.agents.upgrade import ADD_METADATA
from crewlet.broker.upgrade import Step
from crewlet.node.features import FEATURE_STEPS
from crewlet.node.revisions.upgrade import REPLACE_SANDBOX_AUTO
from crewlet.node.stores.state_logs import COPIES_FOLDER
from crewlet.node.tasks.upgrade import ages, timers
from crewlet.storage.event_store.copies import RECORD_FOLDER
from crewlet.storage.event_store.upgrade import convert_day_files
from crewlet.storage.upgrade import add_checksums

STEPS: Final[tuple[Step, ...]] = (
    timers.REMOVE_RETURNED,  # first, because it concludes from the rows that have expired
    ages.REMOVE_AGES,
    transcripts.MOVE_LOGS,
    agents.KEEP_OPEN_TURNS,
    ADD_METADATA,
    REPLACE_SANDBOX_AUTO,  # before the steps that parse the active revision
    *FEATURE_STEPS,
)


def convert_files(data: Path) -> None:
    """Convert what this node alone stores. Each node does so, after the fleet's steps."""
    convert_day_files(data)
    for folder in (data / COPIES_FOLDER, *data.glob(f"{RECORD_FOLDER}*")):
        add_checksums(folder)
