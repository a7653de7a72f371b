"""Deletes the checkouts of an erased conversation, and the sessions of its agent programs.

A program such as Claude Code keeps its sessions in the home directory that the node gives it. That
is inside a folder named `HANDLE` if the seat's conversations share it, or `HANDLE~DIGEST` for one
conversation or branch.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from pathlib import Path
from typing import Final

from crewlet.agents.conversation.memory.handover import PROGRAM_SESSION
from crewlet.agents.conversation.rows import Note, Start
from crewlet.agents.conversation.transcripts.service import logs_of
from crewlet.agents.programs.folder_names import HOMES, folder_name
from crewlet.agents.programs.sessions import noted
from crewlet.agents.workspaces.service import Record
from crewlet.agents.workspaces.tree import remove_tree
from crewlet.common.task_status import Kept
from crewlet.framework.erasure import Eraser
from crewlet.framework.feature import Host
from crewlet.storage.event_store.scope import Part, Scope

MIN_SESSION_ID: Final = 16
"""The fewest characters of a session's id by which files are deleted.

An ACP agent chooses the id itself, and a short one such as `1` also occurs in unrelated files.
"""


class CheckoutEraser(Eraser):
    """Erases a conversation's checkouts and agent programs' sessions from this node's disk.

    `end_runs` stops the programs whose run the erasure has deleted, and deletes their output.
    """

    def __init__(self, host: Host, data: Path, end_runs: Callable[[], Awaitable[None]]) -> None:
        self._host = host
        self._homes = data / HOMES
        self._end_runs = end_runs

    async def find_together(self, scopes: Sequence[Scope]) -> Sequence[Iterable[Part]]:
        """Return the agent programs' sessions. Their ids are only in the conversation's logs.

        That includes the sessions of other conversations that were handed one of the erased lessons
        or episodes. Their logs have the kind `reader`.
        """
        logs = [scope.of("log", "reader") for scope in scopes]
        found = {log: await self._sessions(*log) for log in sorted(set().union(*logs))}
        return [[part for log in own for part in found[log]] for own in logs]

    async def _sessions(self, handle: str, log: str) -> set[Part]:
        agents = self._host.agents()
        assert agents is not None
        parts = set()
        async for turn in (await logs_of(agents).reader(handle, log)).turns():
            for _, row in turn.decoded():
                if session := noted(_session_note_in(row)):
                    ids = filter(None, (session.id, session.agent_id))
                    parts |= {Part("session", handle, id) for id in ids}
        return parts

    async def kept_here(self, scope: Scope) -> Iterable[Kept]:
        node = self._host.node_id
        remaining = []
        for path, record in self._checkouts(scope):
            if not record.conversation:
                remaining.append(
                    Kept(f"{path} on {node}, which all conversations of the seat share")
                )
            elif await self._has_unpushed(path, record):
                remaining.append(Kept(f"{path} on {node}, which has work that is not pushed"))
        for handle in {handle for handle, _ in scope.of("session")}:
            for work in self._homes.glob(f"{handle}/*/work"):
                if any(work.iterdir()):
                    remaining.append(
                        Kept(f"{work} on {node}, which all conversations of the seat share")
                    )
        for handle in {handle for handle, id in scope.of("session") if len(id) < MIN_SESSION_ID}:
            for home in self._homes_of(handle):
                remaining.append(Kept(f"{home} on {node}, where its program may keep the session"))
        return remaining

    async def erase_here(self, scope: Scope) -> None:
        await self._end_runs()
        folder_names = [folder_name(handle, name) for handle, name in scope.of("log")]
        for path, record in self._checkouts(scope):
            if record.conversation:
                folder_names.append(folder_name(record.seat, record.origin.branch))
                if workspaces := self._host.workspaces():
                    await workspaces.erase(path, record)
        await asyncio.to_thread(self._delete_sessions, folder_names, scope.of("session"))

    def _checkouts(self, scope: Scope) -> list[tuple[Path, Record]]:
        """Return the conversation's own checkouts, and those that all of a seat's turns share."""
        workspaces = self._host.workspaces()
        logs = set(scope.of("log"))
        shared = {(handle, "") for handle, _ in scope.of("turn")}  # shared: no conversation
        records = workspaces.records().items() if workspaces else ()
        return [
            (path, one) for path, one in records if (one.seat, one.conversation) in logs | shared
        ]

    async def _has_unpushed(self, path: Path, record: Record) -> bool:
        workspaces = self._host.workspaces()
        return workspaces is not None and await workspaces.has_own_work(path, record)

    def _delete_sessions(self, folder_names: list[str], sessions: list[tuple[str, str]]) -> None:
        """Delete these folders, and each other file that names a session, given as (seat, id)."""
        for name in folder_names:
            remove_tree(self._homes / name)
        sessions = [(handle, id) for handle, id in sessions if len(id) >= MIN_SESSION_ID]
        for handle in {handle for handle, _ in sessions}:
            ids = re.compile("|".join(re.escape(id) for one, id in sessions if one == handle))
            for home in self._homes_of(handle):
                _delete_mentions(home, ids)

    def _homes_of(self, handle: str) -> list[Path]:
        return [*self._homes.glob(f"{handle}/*"), *self._homes.glob(f"{handle}~*/*")]


def _session_note_in(row: object) -> str:
    """Return the text in which this row of a log names a program's session, or ''."""
    if isinstance(row, Start):
        return row.notes.get(PROGRAM_SESSION, "")
    return row.text if isinstance(row, Note) and row.key == PROGRAM_SESSION else ""


def _delete_mentions(home: Path, ids: re.Pattern[str]) -> None:
    """Delete each file in a program's home that has a session's id in its path or content.

    Besides its transcript, a program keeps histories and indexes wherever it likes, so no fixed
    list of files would do. SQLite's journal files go with their database. The folder `work` stays.
    """
    for folder, folders, names in home.walk():  # it follows no link
        if folder == home and "work" in folders:
            folders.remove("work")
        for path in (folder / name for name in names):
            is_file = path.is_file(follow_symlinks=False)
            text = path.read_bytes().decode(errors="replace") if is_file else ""
            if ids.search(str(path)) or ids.search(text):
                database = path.name.removesuffix("-wal").removesuffix("-shm")
                for suffix in ("", "-wal", "-shm"):
                    (folder / (database + suffix)).unlink(missing_ok=True)
