"""Deletes the homes of programs whose checkout or conversation is gone."""

from datetime import timedelta
from pathlib import Path
from typing import Final

from actors.ports import Clock
from crewlet.agents.conversation.memory.log_state import KEPT_FOR
from crewlet.agents.programs.folder_names import HOMES, WORK, folder_name
from crewlet.agents.workspaces.service import Workspaces
from crewlet.agents.workspaces.tree import remove_tree

GRACE: Final = timedelta(minutes=10)
"""Spares the home of a checkout that was made after the checkouts were listed."""


def delete_unused_homes(data: Path, clock: Clock) -> None:
    """Delete the homes that no checkout needs and that were not used of late.

    It blocks, and may raise OSError.
    """
    checkouts = Workspaces(data, data, clock).records().values()
    needed = {folder_name(record.seat, record.origin.branch) for record in checkouts}
    for folder in (data / HOMES).glob("*"):
        # A conversation's session lasts as long as its log.
        is_of_branch = "~" in folder.name and not any(folder.glob(f"*/{WORK}"))
        kept_for = GRACE if is_of_branch else KEPT_FOR
        if folder.name not in needed and _used_at(folder) < (clock.now() - kept_for).timestamp():
            remove_tree(folder)


def _used_at(folder: Path) -> float:
    """Return when the home was last used. `clear_home` touches `.done` before each run."""
    return max(path.stat().st_mtime for path in (folder, *folder.glob("*.aside/.done")))
