"""Remembers when nodes left the fleet. Their leases do not say."""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import msgspec

from crewlet.storage.history.coverage import Member


class Departures:
    """Keeps, for each ended session of a node, when this node first knew of that end.

    To a node that starts, all past departures look new. The file keeps the earlier times. Otherwise
    a restart would make answers about the recent past count as partial again.
    """

    def __init__(self, file: Path | None) -> None:
        self._file = file
        self._left: dict[str, int] | None = None  # by "NODE SESSION"; None before the file is read

    def members(self, ended: Iterable[tuple[str, int, int]]) -> list[Member]:
        """Return a member for each (node, session, time at which its end was seen)."""
        known = self._load() if self._left is None else self._left
        self._left = {}
        members = []
        for node, session, seen in ended:
            left = self._left[f"{node} {session}"] = known.get(f"{node} {session}", seen)
            members.append(Member(node, left))
        if self._file is not None and self._left != known:
            with suppress(OSError):  # without the file, answers are only more cautious
                self._file.touch(mode=0o600)
                self._file.write_bytes(msgspec.json.encode(self._left))
        return members

    def _load(self) -> dict[str, int]:
        with suppress(OSError, ValueError, msgspec.MsgspecError):
            if self._file is not None:
                return msgspec.json.decode(self._file.read_bytes(), type=dict[str, int])
        return {}
