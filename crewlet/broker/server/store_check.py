"""Checks the embedded server's files before each of its starts, and repairs what it can.

nats-server handles a damaged record badly. It silently cuts the block off there, so that finished
steps run again, or it hides the record, or it loops forever when it reads it. It skips a stream
whose settings are damaged. So the damage must be found before the server sees it.

The server's own checksums decide what is damaged, but they are slow to compute here. So the node
notes a CRC-32 of each file while the server runs, and hashes only what that does not cover. The CRC
also tells which byte has changed. See docs/internals/adr/0050.
"""

import glob
import os
import threading
import time
import zlib
from collections.abc import Iterator
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec
import structlog
from msgspec import Struct

from crewlet.broker.coordination.store import BUCKETS, OWNERSHIP, Bucket
from crewlet.broker.health import Damage
from crewlet.broker.jetstream import names
from crewlet.broker.server.blocks import Block, checksum, is_in_index, single_changes
from crewlet.broker.server.files import RUN
from crewlet.common import disk
from crewlet.errors import BrokerRefused

SUMS: Final = f"{RUN}/checksums"
REPORT: Final = "damage.log"

DROP_VARIABLE: Final = "CREWLET_DROP_DAMAGED"
"""If it is 1, a start deletes the records that it cannot repair."""

NOTE_EVERY_S: Final = 4.0

HASH_LIMIT_S: Final = 5.0
SUSPECT_LIMIT_S: Final = 30.0
"""How long a check may hash what has no CRC, and blocks whose CRC is wrong."""

READ_LIMIT_S: Final = 5.0
"""How long a check may read blocks that show no sign of a change, so that a start stays short."""

MAX_REPORTED: Final = 100

_STREAMS: Final = "jetstream/*/streams"
_SETTINGS: Final = ("meta.inf", "meta.sum")

_LOSS_REPEATS_NOTHING: Final = frozenset({names.EVENTS, names.AGENT})
"""The streams whose damaged records are dropped without asking. In any other, a missing row might
say that a step is not done, or that a seat is not paused."""

_STATE: Final = (names.AGENT, *{names.bucket(names.log_of(one)) for one in BUCKETS})
"""The streams with waiting messages, and with the rows that say what is done."""

_STEPS: Final = names.keys_of(Bucket("steps", log=OWNERSHIP), "")

_GUIDE: Final = "docs/reference/broker.md#damaged-files"

log = structlog.get_logger(__name__)


class _FileCrc(Struct, frozen=True, array_like=True):
    """A file's first `size` bytes had this `crc`. `ending` is the CRC of their last 8."""

    size: int
    crc: int
    ending: int
    inode: int
    changed_ns: int

    @classmethod
    def of(cls, data: bytes, stat: os.stat_result) -> _FileCrc:
        ending = zlib.crc32(data[-8:])
        return cls(len(data), zlib.crc32(data), ending, stat.st_ino, stat.st_mtime_ns)

    def covers(self, data: bytes) -> bool:
        return len(data) >= self.size and zlib.crc32(memoryview(data)[: self.size]) == self.crc


class StoreCheck:
    """The check of one store. Its methods block, and may be called from any thread.

    The store of a cluster's member loses no record here: it would then differ from the others'.
    """

    def __init__(self, folder: Path, *, is_member: bool = False) -> None:
        self._folder = folder
        self._is_member = is_member
        self._lock = threading.Lock()
        self._sums: dict[str, _FileCrc] = {}
        self._has_passed = False
        self._began = 0.0
        self._unchecked = 0

    def check(self) -> None:
        """Check the files of a server that is not running. Raises BrokerRefused and OSError."""
        with self._lock:
            self._has_passed = False
            self._sums = self._load()
            self._began = time.monotonic()
            self._unchecked = 0
            had_other_files = any(not _is_live_file(name) for name in self._sums)
            for path in self._files("*/**/*"):
                if path.suffix != ".blk":
                    self._check_other(path)
            for path in self._files("*/meta.inf"):
                self._check_settings(path)
            self._check_blocks()
            if self._unchecked:
                log.warning("broker_files_unchecked", blocks=self._unchecked, after_s=READ_LIMIT_S)
            # The server will rewrite the other files, and their old CRCs would undo that.
            self._sums = {name: one for name, one in self._sums.items() if _is_live_file(name)}
            if had_other_files:
                self._save(durable=True)
            self._has_passed = True

    def note(self, *, is_stopped: bool = False) -> None:
        """Note the CRC of each block that has changed, and after a stop that of all other files."""
        with self._lock, suppress(OSError):  # without it, the next check only takes longer
            if not self._has_passed:
                return
            sums = {}
            for name in (
                map(self._name, self._files("*/**/*")) if is_stopped else self._live_files()
            ):
                with suppress(FileNotFoundError):
                    sums[name] = self._sum_of(name)
            if sums != self._sums:
                self._sums = sums
                self._save(durable=False)

    # -- the check ------------------------------------------------------------------------

    def _check_blocks(self) -> None:
        """Check all blocks that have changed since their CRC, and then others while there is time.

        Of the others, those without a CRC go first, then those of `_STATE`, and then the newest.
        """
        ranked = []
        for path in self._files("*/msgs/*.blk"):
            stat, known = path.stat(), self._sums.get(self._name(path))
            now = stat.st_size, stat.st_mtime_ns
            has_changed = known is not None and now != (known.size, known.changed_ns)
            is_history = self._stream(path) not in _STATE
            ranked.append((not has_changed, known is not None, is_history, -stat.st_mtime_ns, path))
        for may_be_skipped, *_, path in sorted(ranked):
            if may_be_skipped and time.monotonic() > self._began + READ_LIMIT_S:
                self._unchecked += 1
            else:
                self._check_block(path)

    def _check_block(self, path: Path) -> None:
        """Walk through the records of one block file, and rewrite it if any is damaged.

        The first `trusted` bytes match their noted CRC, and need no hashing. A block `is_suspect`
        if its CRC does not match. For a damaged record, the first of these that applies is done:

        1. The CRC shows which byte has changed: repair it.
        2. It is the end of the block, torn by a crash: leave it to the server.
        3. It is the row of a task's step: blank its value, so that only this task fails.
        4. Drop the record, or refuse to start if its loss could repeat finished work.
        """
        stream = self._stream(path)
        block = stored = Block(f"{stream}-{path.stem}", path.read_bytes())
        known = self._sums.get(self._name(path))
        trusted = known.size if known is not None and known.covers(block.data) else 0
        is_suspect = known is not None and not trusted and 0 < known.size <= len(block.data)
        deadline = self._began + (SUSPECT_LIMIT_S if is_suspect else HASH_LIMIT_S)
        found: list[str] = []
        start = 0 if trusted < len(block.data) else trusted
        while start < len(block.data):
            if start >= trusted and not found and time.monotonic() > deadline:
                self._unchecked += 1
                break
            if (end := block.end_of(start, trusted=trusted)) is not None:
                start = end
            elif known and is_suspect and (whole := block.repaired(start, known.size, known.crc)):
                block, trusted, is_suspect = whole, known.size, False
                found.append(f"{_record(block, start)} had a wrong byte, which was repaired")
            elif (end := block.next_whole(start)) == len(block.data) and block.is_torn(start):
                break  # the server cuts it off
            elif self._is_step_record(path, block, start) and (blank := block.blanked(start, end)):
                found.append(f"{_record(block, start)} was damaged, so its task fails")
                block, trusted, is_suspect = blank, 0, False
            else:
                self._allow_loss(path, _record(block, start))
                found.append(f"{_record(block, start)} was damaged, and is lost")
                block = Block(block.name, block.data[:start] + block.data[end:])
                trusted, is_suspect = 0, False
        if len(block.data) < len(stored.data):
            path.with_name("index.db").unlink(missing_ok=True)  # the server builds it again
            disk.flush([path.parent])
        if found:
            self._replace(path, block.data, found)
        if found or trusted < len(block.data):
            self._sums[self._name(path)] = _FileCrc.of(block.data, path.stat())

    def _check_other(self, path: Path) -> None:
        """Undo the change of one byte in a file that is no block, if its CRC is known."""
        if (known := self._sums.get(self._name(path))) is None:
            return
        data = path.read_bytes()
        if len(data) != known.size or known.covers(data):
            return
        if path.name in _SETTINGS and _settings_are_whole(path.with_name(_SETTINGS[0])):
            return
        if path.name == "index.db":  # the server checks it too, and builds it again
            if checksum(self._stream(path), data[:-8]) != data[-8:]:
                self._report(path, ["its index was damaged, and is built again"])
        elif len(changes := list(single_changes(data, known.crc))) == 1:
            ((offset, byte),) = changes
            data = data[:offset] + bytes([byte]) + data[offset + 1 :]
            self._replace(path, data, ["a wrong byte was repaired"])
        elif path.name not in _SETTINGS:
            self._report(path, ["the file has changed while the broker was stopped"])

    def _check_settings(self, path: Path) -> None:
        """Refuse a stream that the server would leave out, although it has messages."""
        has_messages = any(one.stat().st_size for one in path.parent.glob("msgs/*.blk"))
        if has_messages and not _settings_are_whole(path):
            raise self._refusal(path, "the file with its settings", "")

    def _is_step_record(self, path: Path, block: Block, start: int) -> bool:
        """Whether the damaged record is surely a step's. If such a row is there but unreadable, its
        task fails alone. The index shows that the damage has spared the subject."""
        subject, index = block.subject_at(start), path.with_name("index.db")
        if self._is_member or not subject.startswith(_STEPS) or not index.exists():
            return False
        return is_in_index(subject, index.read_bytes())

    def _allow_loss(self, path: Path, what: str) -> None:
        is_allowed = self._stream(path) in _LOSS_REPEATS_NOTHING
        if self._is_member or not (is_allowed or os.environ.get(DROP_VARIABLE) == "1"):
            way_out = (
                f" Or start once with {DROP_VARIABLE}=1, which deletes only the damaged records: "
                "what they stored is then forgotten, so a finished step may run again."
            )
            raise self._refusal(path, what, way_out)

    def _refusal(self, path: Path, what: str, way_out: str) -> BrokerRefused:
        way_out = f"Restore a backup into a new data folder (`crewlet restore`).{way_out}"
        if self._is_member:
            way_out = (
                "Start this member with an empty data folder while the others run, and keep the "
                "old one for its unpushed commits and its history."
            )
        return BrokerRefused(
            f"the stream {self._stream(path)} is damaged: {what} cannot be repaired, in {path}. "
            f"{way_out} See {_GUIDE}"
        )

    def _replace(self, path: Path, data: bytes, found: list[str]) -> None:
        self._report(path, found)  # first, so that a crash leaves no change unreported
        with disk.replacing(path) as file:
            file.write(data)

    def _report(self, path: Path, found: list[str]) -> None:
        stream = self._stream(path)
        lines = [f"{stream}: {what} ({self._name(path)})" for what in found[:MAX_REPORTED]]
        for line in lines:
            log.error("broker_file_damaged", stream=stream, damage=line)
        earlier = damage_in(self._folder)
        lines = list(dict.fromkeys([*(earlier.lines if earlier else ()), *lines]))
        with disk.replacing(self._folder / REPORT) as file:
            file.write("".join(f"{line}\n" for line in lines[-MAX_REPORTED:]).encode())

    # -- the CRCs -------------------------------------------------------------------------

    def _live_files(self) -> Iterator[str]:
        """Yield the names of the files that are noted while the server runs.

        With a Path for each file, this would be half of an idle node's work.
        """
        for stream in glob.iglob(f"{_STREAMS}/*/", root_dir=self._folder):  # noqa: PTH207
            yield from (stream + name for name in _SETTINGS)
            with suppress(FileNotFoundError):
                blocks = os.listdir(f"{self._folder}/{stream}msgs")  # noqa: PTH208
                yield from (f"{stream}msgs/{name}" for name in blocks if name.endswith(".blk"))

    def _sum_of(self, name: str) -> _FileCrc:
        known = self._sums.get(name)
        stat = os.stat(f"{self._folder}/{name}")  # noqa: PTH116
        now = stat.st_size, stat.st_ino, stat.st_mtime_ns
        if known is not None and now == (known.size, known.inode, known.changed_ns):
            return known
        with (self._folder / name).open("rb") as file:
            stat = os.fstat(file.fileno())
            data = file.read()
        # The server appends to a block or replaces it. A change in place is damage, which the next
        # check must still find.
        if known is not None and known.inode == stat.st_ino and name.endswith(".blk"):
            ends_alike = zlib.crc32(data[: known.size][-8:]) == known.ending
            if ends_alike and not known.covers(data):
                return known
        return _FileCrc.of(data, stat)

    def _load(self) -> dict[str, _FileCrc]:
        try:
            data = (self._folder / SUMS).read_bytes()
            sums, crc = data[:-4], data[-4:]
            if zlib.crc32(sums).to_bytes(4) == crc:
                return msgspec.msgpack.decode(sums, type=dict[str, _FileCrc])
        except FileNotFoundError:
            return {}
        log.warning("broker_checksums_unreadable", file=str(self._folder / SUMS))
        return {}

    def _save(self, *, durable: bool) -> None:
        sums = msgspec.msgpack.encode(self._sums)
        with disk.replacing(self._folder / SUMS, durable=durable) as file:
            file.write(sums + zlib.crc32(sums).to_bytes(4))

    def _files(self, pattern: str) -> list[Path]:
        return [path for path in self._folder.glob(f"{_STREAMS}/{pattern}") if path.is_file()]

    def _name(self, path: Path) -> str:
        return "/".join(path.parts[len(self._folder.parts) :])  # `relative_to` is 15 times slower

    def _stream(self, path: Path) -> str:
        return self._name(path).split("/")[3]


def damage_in(folder: Path) -> Damage | None:
    """Return what checks have found in a store since its report was last deleted."""
    path = folder / REPORT
    try:
        lines = path.read_text(errors="replace").splitlines()
        since = datetime.fromtimestamp(path.stat().st_mtime, UTC)
    except OSError:
        return None
    return Damage(tuple(lines), since, str(path)) if lines else None


def _is_live_file(name: str) -> bool:
    """Whether the file's CRC is noted while the server runs: a block, or a stream's settings.

    Such a file has the server's checksum, which tells a change by the server from damage.
    """
    return name.endswith(".blk") or (name.endswith(_SETTINGS) and "/obs/" not in name)


def _settings_are_whole(path: Path) -> bool:
    """Whether the `meta.inf` of a stream or a consumer fits its `meta.sum`, or is being written."""
    folder = path.parent
    is_consumer = folder.parent.name == "obs"
    name = f"{folder.parent.parent.name}/{folder.name}" if is_consumer else folder.name
    try:
        stated = path.with_name("meta.sum").read_bytes()
        versions = [one.read_bytes() for one in folder.glob("meta.inf*")]
    except FileNotFoundError:
        return True
    return any(checksum(name, one).hex().encode() == stated for one in versions)


def _record(block: Block, start: int) -> str:
    subject = block.subject_at(start)
    return f"the record of {subject}" if subject else f"the record at byte {start}"
