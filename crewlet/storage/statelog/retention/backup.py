"""A backup: a folder with a file for each log and each stream, and a manifest that comes last."""

import contextlib
import shutil
from collections.abc import Callable, Mapping
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final

import apsw
import msgspec
from msgspec import Meta, Struct

from crewlet.broker import snapshots
from crewlet.broker.snapshots import StreamCopy
from crewlet.common import disk
from crewlet.errors import CrewletError, NodeRefused
from crewlet.storage.event_store import copies
from crewlet.storage.sqlite import is_corrupt
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.domain import Domain
from crewlet.storage.statelog.position import Position
from crewlet.storage.statelog.retention import files
from crewlet.storage.statelog.schema import UnusableFile
from crewlet.storage.statelog.sqlite import store

if TYPE_CHECKING:
    from crewlet.storage.statelog.retention.keeper import LogKeeper

FORMAT: Final = 1
MANIFEST: Final = "manifest.json"


class BadBackup(CrewletError):
    """The folder is not a whole backup that this version can read."""

    code = "bad_backup"


class BackedUpLog(Struct, frozen=True, kw_only=True):
    """The file `LOG.db`. `until` is the time of its last record."""

    log: Annotated[str, Meta(pattern=r"^[a-z_]{1,32}\Z")]
    position: Position
    identity: str
    until: datetime | None
    bytes: int
    sha256: str


class BackedUpDay(Struct, frozen=True, kw_only=True):
    """The file `DAY.db` of the node's event store. Only it has the messages that started turns."""

    day: Annotated[str, Meta(pattern=r"^\d{4}-\d\d-\d\d\Z")]
    bytes: int
    sha256: str


class BackedUpSchedule(Struct, frozen=True):
    """What tells whether a schedule has been due since a backup. `shift_s` is its jitter."""

    scope: str
    name: str
    cron: str
    zone: str
    shift_s: int


class Manifest(Struct, frozen=True, kw_only=True):
    """Lists the files of a backup.

    - `began` and `created` are its start and end. Each file was copied at some moment in between.
    - `streams` is empty in a backup of version 0.2.
    - `days` are the files of the node's event store, one for each day.
    - `missing` says why each damaged part was left out.
    - `logins` has a seat and a tool server for each login that a restore needs.
    """

    format: int = FORMAT
    version: str
    node: str
    created: datetime
    logs: tuple[BackedUpLog, ...]
    began: datetime | None = None
    streams: tuple[StreamCopy, ...] = ()
    days: tuple[BackedUpDay, ...] = ()
    missing: dict[str, str] = {}
    logins: tuple[tuple[str, str], ...] = ()
    schedules: tuple[BackedUpSchedule, ...] = ()


class _Format(Struct):
    format: int


def file_of(folder: Path, log: str) -> Path:
    """A log's file in a backup, and also in the `state` folder of a node."""
    return folder / f"{log}.db"


def make_folder(folder: Path) -> None:
    folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    folder.mkdir(mode=0o700)


async def copy_of(keeper: LogKeeper, folder: Path) -> tuple[BackedUpLog, str]:
    """Copy a running log's rows into `folder`. Raises UnusableFile if the copy is damaged.

    Return the manifest's entry, and why the rows do not match the broker's log, or '' if they do.
    """
    name = keeper.replica.domain.name
    status = keeper.position()
    path = file_of(folder, name)
    try:
        at = await keeper.replica.snapshot(path)
        await keeper.scratch.run(store.inspect, path, keeper.replica.domain)
    except Exception as error:
        if not (isinstance(error, UnusableFile) or is_corrupt(error)):
            raise
        path.unlink(missing_ok=True)
        raise UnusableFile(str(error).replace(str(path), f"state/{path.name}")) from None
    await keeper.scratch.run(files.sync, path)
    entry = BackedUpLog(
        log=name,
        position=at.position,
        identity=at.identity,
        until=moment(at.at_us) if at.seq else None,
        bytes=path.stat().st_size,
        sha256=await keeper.scratch.run(files.sha256, path),
    )
    # A `finding`, such as `trimmed`, says that this node's rows no longer match the broker's log.
    return entry, status.error if status.finding else ""


def days_in(data: Path) -> list[Path]:
    return sorted(
        (data / copies.RECORD_FOLDER).glob("[0-9][0-9][0-9][0-9]-[0-9][0-9]-[0-9][0-9].db")
    )


def copy_of_day(source: Path, folder: Path) -> BackedUpDay:
    """Copy one day of the event store into `folder`. Blocks; raises UnusableFile."""
    path = file_of(folder, source.stem)
    try:
        copies.copy_day(source, path)
    except apsw.Error as error:
        path.unlink(missing_ok=True)
        raise UnusableFile(f"{source} cannot be copied: {error}") from None
    files.sync(path)
    return BackedUpDay(day=source.stem, bytes=path.stat().st_size, sha256=files.sha256(path))


def write_manifest(folder: Path, manifest: Manifest) -> None:
    with files.create_private(folder / MANIFEST) as file:
        file.write(msgspec.json.format(msgspec.json.encode(manifest)) + b"\n")
    for path in (folder / MANIFEST, folder, folder.absolute().parent):
        files.sync(path)


def verify(folder: Path, domains: Mapping[str, Domain]) -> Manifest:
    """Check each file's digest, its structure and the position inside it. Raises BadBackup."""
    manifest = read_manifest(folder)
    for entry in manifest.logs:
        path = file_of(folder, entry.log)
        if entry.log not in domains:
            raise BadBackup(f"this version of crewlet has no log {entry.log}; upgrade it")
        try:
            if files.sha256(path) != entry.sha256:
                raise BadBackup(f"{path} is damaged: its digest is not that in the manifest")
            inside = store.inspect(path, domains[entry.log])
        except (OSError, UnusableFile) as error:
            raise BadBackup(f"the backup of {entry.log} is unusable: {error}") from None
        if inside.position != entry.position:
            raise BadBackup(f"{path} ends at {inside.position}, not at {entry.position}")
    digests = {snapshots.file_of(folder, one.stream): one.sha256 for one in manifest.streams}
    digests |= {file_of(folder, one.day): one.sha256 for one in manifest.days}
    for path, digest in digests.items():
        try:
            if files.sha256(path) != digest:
                raise BadBackup(f"{path} is damaged: its digest is not that in the manifest")
        except OSError as error:
            raise BadBackup(f"the backup of {path.stem} is unusable: {error}") from None
    return manifest


def stage(folder: Path, manifest: Manifest, data: Path, progress: Callable[[int], None]) -> None:
    """Put the streams and stored events into a stopped node's data folder, for its next start."""
    staged = data / snapshots.RESTORE_FOLDER
    for path in staged.glob("*"):
        is_ours = path.name == snapshots.MANIFEST_FILE or path.name.startswith(disk.DRAFT)
        if path.suffix != ".stream" and not is_ours:
            raise NodeRefused(f"a restore empties {staged}; move {path.name} out of it first")
    shutil.rmtree(staged, ignore_errors=True)
    staged.mkdir(mode=0o700)
    for copy in manifest.streams:
        source, target = (snapshots.file_of(one, copy.stream) for one in (folder, staged))
        if files.copy(source, target, progress) != copy.sha256:
            raise BadBackup(f"the backup of {copy.stream} changed while it was read")
    events_folder = copies.restored_folder(data, manifest.node)
    shutil.rmtree(events_folder, ignore_errors=True)
    for one in manifest.days:
        events_folder.mkdir(mode=0o700, exist_ok=True)
        if (
            files.copy(file_of(folder, one.day), file_of(events_folder, one.day), progress)
            != one.sha256
        ):
            raise BadBackup(f"the backup of {one.day} changed while it was read")
    identities = tuple(one.identity for one in manifest.logs)
    plan = snapshots.RestoreManifest(
        created=manifest.created, streams=manifest.streams, logs=identities
    )
    with disk.replacing(staged / snapshots.MANIFEST_FILE) as file:
        file.write(msgspec.json.encode(plan))


def check_replaceable(state: Path, domain: Domain) -> None:
    """Raise NodeRefused if the node has a readable copy with records."""
    path = file_of(state, domain.name)
    with contextlib.suppress(UnusableFile):
        if path.exists() and (at := store.inspect(path, domain)).seq:
            raise NodeRefused(
                f"{path} holds a copy that ends at {at.position}; add --replace to set it aside"
            )


def restore(
    folder: Path, entry: BackedUpLog, state: Path, now: datetime, progress: Callable[[int], None]
) -> Path | None:
    """Put one log's file into a stopped node's `state` folder.

    Returns where the file that was there before is now."""
    state.mkdir(mode=0o700, exist_ok=True)
    target = file_of(state, entry.log)
    aside = None
    partial = target.with_suffix(".restoring")
    partial.unlink(missing_ok=True)
    try:
        if files.copy(file_of(folder, entry.log), partial, progress) != entry.sha256:
            raise BadBackup(f"the backup of {entry.log} changed while it was read")
        name = f"{entry.log}.replaced-{now:%Y%m%dT%H%M%S.%f}.db"
        if target.exists():
            aside = target.rename(state / name)
        # A WAL that stayed would be read as part of the new file.
        for suffix in ("-wal", "-shm"):
            with contextlib.suppress(FileNotFoundError):
                Path(f"{target}{suffix}").rename(state / f"{name}{suffix}")
        for index in state.glob(f"{entry.log}.search*"):
            index.unlink()
        files.sync(state)
        partial.rename(target)
        files.sync(state)
    finally:
        partial.unlink(missing_ok=True)
    return aside


def read_manifest(folder: Path) -> Manifest:
    path = folder / MANIFEST
    try:
        text = path.read_bytes()
        if (format := msgspec.json.decode(text, type=_Format).format) != FORMAT:
            raise BadBackup(f"{path} has format {format}; use a newer version of crewlet")
        return msgspec.json.decode(text, type=Manifest)
    except FileNotFoundError:
        raise BadBackup(f"{folder} has no {MANIFEST}: it is not a finished backup") from None
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise BadBackup(f"{path} is damaged: {error}") from None
