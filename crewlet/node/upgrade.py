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

WARNINGS: Final = (
    "If a script reads the table of `crewlet work ls`, use `-o json`: the table has a new column.",
    "If you read the report's `verdict` or a branch's `state`, expect `undone` beside `merged`.",
    "If you wait for an erasure whose `state` is `done`, also stop at `partial`.",
    "If you read `not_quoted` of `GET /reviews`, or `goal`, `event_id`, `shown_at`, `is_own`, "
    "`is_in_thread` or `automerge` of an open branch, use a review's `words` and "
    "`GET /work/KEY/consent`.",
    "If you look for the text `(said no)` in a review's `words`, read `is_no`.",
    "If you read the JSON of a pydantic model with aliases from a task, read the aliases as keys.",
    "If a handler catches `CancelledError` before its work is done, raise it again: a result "
    "after the timeout now counts.",
    "If your own handler or a program uses a free model, give it a `price` under `models`: a "
    "budget in USD charges a guessed price otherwise.",
    "If you keep files of your own in `programs/HANDLE` of the data folder, take them out: it is "
    "deleted 30 days after its last run.",
    "If you read `turn_completed` of a seat that does not reflect, read `agent_turn_completed`.",
    "If a NATS client of your own replays `CREWLET_EVENTS`, keep a durable consumer on it.",
    "If you watch the log for `item_chased`, `fold_postponed`, `window_not_embedded`, "
    "`claim_not_written` or `claim_unreadable`, take their new names from the changelog.",
)
"""The breaks in users' own code and scripts, which no check or error can point out."""


def convert_files(data: Path) -> None:
    """Convert what this node alone stores. Each node does so, after the fleet's steps."""
    convert_day_files(data)
    for folder in (data / COPIES_FOLDER, *data.glob(f"{RECORD_FOLDER}*")):
        add_checksums(folder)
