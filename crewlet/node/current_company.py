"""The company that a node runs now, with its handlers and its revision status."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from actors.tasks import Tasks
from crewlet.company import Company, env_file
from crewlet.node.revisions.node_status import RevisionStatus
from crewlet.node.revisions.revision import Revision
from crewlet.node.seat_handlers import SeatHandlers

REVISION: Final = "revision"

BEHIND: Final = "behind"
"""Facts in a node's lease row: the revision that it runs, and the one that it refused, with the
reason."""

MAX_REASON_CHARS: Final = 200
"""Maximum length of a refusal reason in the node's lease row, in characters."""

CLOSE_TIMEOUT_S: Final = 5.0


class CurrentCompany:
    """Written by the `RevisionReconciler` and read by the rest of the node.

    `build_handlers` raises ConfigError for a company that cannot run on this node."""

    handlers: SeatHandlers
    """Set by `load_handlers` when the node starts."""

    def __init__(self, company: Company, build_handlers: Callable[[Company], SeatHandlers]) -> None:
        self.company = company
        self.status = RevisionStatus()
        self.build_handlers = build_handlers
        self.fixed_facts: dict[str, str] = {}  # lease facts that no revision changes
        self._held: SeatHandlers | None = None
        self._releases = Tasks()
        self._env_at_build: Mapping[str, str] = {}  # `.env` as it was when the handlers were built
        self.folder = Path()
        """Where `build_handlers` looks for relative paths and modules."""
        self.file: Path | None = None
        """The company file that the node was started with, if it is known."""
        self.node_file: Path | None = None

    def get(self) -> Company:
        """Return the company. Pass this method to a component that must see later revisions."""
        return self.company

    def variables(self) -> Mapping[str, str]:
        """Return what `${NAME}` stands for now: the environment, and `.env` in `folder`."""
        return env_file.variables(self.folder)

    def variables_changed(self) -> bool:
        """Whether `.env` differs from what it was when the handlers were built."""
        return env_file.read(self.folder) != self._env_at_build

    def load_handlers(self) -> None:
        """Build the handlers of the company that the node was created with."""
        self._use_handlers(self.build_handlers(self.company))

    def switch(self, revision: Revision, company: Company, handlers: SeatHandlers) -> None:
        """Replace company, handlers and status in one step."""
        self.company = company
        self._use_handlers(handlers)
        self.status = self.status.taken(revision)

    async def close(self) -> None:
        """Close the handlers' connections."""
        self._release()
        await self._releases.stop(CLOSE_TIMEOUT_S)

    def _use_handlers(self, handlers: SeatHandlers) -> None:
        """Make these the current handlers, and release the connections of the previous ones."""
        self._env_at_build = env_file.read(self.folder)
        handlers.hold_connections()
        self._release()
        self.handlers = self._held = handlers

    def _release(self) -> None:
        if self._held is not None:
            self._releases.start(self._held.release_connections())
            self._held = None

    def facts(self) -> Mapping[str, str]:
        """Return the facts for the node's lease row: fixed ones, its revision, any it refused."""
        status = self.status
        facts = {REVISION: str(status.number)} if status.number else {}
        if status.wanted:
            reason = " ".join(status.reason.split())[:MAX_REASON_CHARS]
            facts[BEHIND] = f"{status.state} at revision {status.wanted}: {reason}"
        return {**self.fixed_facts, **facts}
