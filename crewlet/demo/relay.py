"""Plays GitHub for the demo: posts each action on the board to the node as signed webhooks."""

import asyncio
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

import structlog

from crewlet.demo.board import DOCS_ITEM, Board, Json, Refused
from crewlet.demo.deliveries import describe
from crewlet.demo.webhooks import post
from crewlet.errors import CrewletError
from crewlet.sources.native import TRACKER
from crewlet.storage.statelog.service import StateLogService

COMPANY: Final = Path(__file__).with_name("agents.yaml")
NAME: Final = "Octo Works"
BOARD: Final = "demo-board.jsonl"

POLL_S: Final = 0.05
RETRY_S: Final = 2.0

log = structlog.get_logger(__name__)


def variables(data: Path) -> dict[str, str]:
    """Return the variables with which the demo's company file starts the board's server."""
    return {
        "CREWLET_DEMO_PYTHON": sys.executable,
        "CREWLET_DEMO_SERVER": str(Path(__file__).with_name("board_server.py")),
        "CREWLET_DEMO_BOARD": str((data / BOARD).absolute()),
    }


async def ran_elsewhere(logs: StateLogService, data: Path) -> bool:
    """Whether the tracker has the story's item, although this folder's board has no story.

    The board is a file, so neither a backup nor another member of a fleet has it."""
    from crewlet.features.work.tracker import queries
    from crewlet.features.work.tracker.reads import questions

    if Board(data / BOARD).actions() or all(domain.name != TRACKER for domain in logs.domains()):
        return False
    try:
        reply = await logs.read(questions.LIST, queries.Filter(text=DOCS_ITEM), surface="seat")
    except CrewletError:
        return False
    return any(item.title == DOCS_ITEM for item in reply.value.items)


class Relay:
    """Watches the board's file, and posts each new action as webhooks.

    `show(login, sentence)` prints an action. The count of posted actions is kept in a file, so that
    a restart goes on from there.
    """

    def __init__(self, data: Path, url: str, secret: bytes, show: Callable[[str, str], None]):
        self.board = Board((data / BOARD).absolute())
        self._posted = self.board.path.with_suffix(".posted")
        self._url = f"{url}/webhooks/github"
        self._secret = secret
        self._show = show

    def open_issue(self) -> bool:
        """Start the story. Returns False if an earlier run has started it."""
        if self.board.actions():
            return False
        self._posted.unlink(missing_ok=True)
        title = "The sign-up page is blank on small screens"
        body = "The form does not show."
        self.board.add("open_issue", "visitor", title=title, body=body)
        return True

    async def run(self) -> None:
        """Relay actions until cancelled, or until the board cannot be read."""
        try:
            posted = self._count()
            size = 0
            while True:
                if size != (size := self._size()):
                    actions = self.board.actions()
                    while posted < len(actions):
                        posted += 1
                        await self._relay(actions[:posted])
                await asyncio.sleep(POLL_S)
        except (OSError, ValueError, KeyError, Refused) as error:
            log.error("demo_board_unreadable", file=str(self.board.path), error=repr(error))

    def _size(self) -> int:
        return self.board.path.stat().st_size if self.board.path.exists() else 0

    def _count(self) -> int:
        try:
            return int(self._posted.read_text())
        except FileNotFoundError, ValueError:
            return 0

    async def _relay(self, actions: list[Json]) -> None:
        """Print the last of these actions, post its webhooks, and store the new count."""
        sentence, hooks = describe(actions)
        self._show(actions[-1]["by"], sentence)
        for event, payload in hooks:
            # With a stable id, the node drops a delivery that is repeated after a restart.
            await self._post(event, payload, f"{actions[-1]['id']}-{event}")
        self._posted.write_text(str(len(actions)))

    async def _post(self, event: str, payload: Json, delivery: str) -> None:
        while True:
            try:
                await asyncio.to_thread(post, self._url, event, payload, self._secret, delivery)
                return
            except OSError as error:
                log.warning("demo_delivery_failed", github_event=event, error=str(error))
            await asyncio.sleep(RETRY_S)
