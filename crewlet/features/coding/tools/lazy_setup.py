"""Runs `workspace.setup`, such as `npm install`, only when a model's tool call first needs it.

A turn that only reads does not wait for it. An edit does, so that `setup` finds the same files
whether the model begins with an edit or a command. If `setup` has failed, it runs again after the
model has edited a file, because that edit may have mended it.
"""

from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.coding.tools import offer
from crewlet.features.coding.tools.preparation import prepared
from crewlet.features.coding.tools.shell import Shell
from crewlet.turns.contract.turn import Turn


class LazySetup:
    """Runs `setup` for one turn, and remembers whether it must run again."""

    def __init__(self, shell: Shell) -> None:
        self._shell = shell
        self._is_due = True
        self._has_failed = False
        self._note = ""

    async def before(self, turn: Turn, tool: str, spec: WorkspaceSpec) -> None:
        """Run `setup` if this tool needs it and it has not run yet.

        Raises SeatBlocked; the next call then tries again.
        """
        is_edit = offer.RULES.get(tool) == "edit"
        # After a failure, the model may need several edits to mend it.
        if self._is_due and not (is_edit and self._has_failed):
            done = await prepared(turn, self._shell)
            self._is_due = False
            self._has_failed = done.has_failed
            self._note = done.note
        # If each command needs a person's approval, it never runs again: after an edit of
        # `package.json`, it would run a command that no person has approved.
        if is_edit and self._has_failed and "run" not in spec.approve:
            self._is_due = True

    def take_note(self) -> str:
        """Return what the model must be told about the last run of `setup`, once, and then ''."""
        note = self._note
        self._note = ""
        return note
