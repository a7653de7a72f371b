"""Makes a backup of the running fleet in a folder of this node."""

import asyncio
import contextlib
import secrets
import shutil
from collections.abc import AsyncGenerator, Iterator
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final

import structlog
from msgspec import Struct

from actors.admin import Caller, Refused
from actors.tasks import cancel_and_wait
from crewlet.broker.snapshots import HasSnapshots, StreamCopy
from crewlet.common.version import __version__
from crewlet.company import Company
from crewlet.events import Event, Trace
from crewlet.events.bodies import BackupRequested
from crewlet.features.maintenance.retention.keepers import NodeRetention
from crewlet.framework.feature import Host
from crewlet.framework.operation import Rows, Verbs, this_node
from crewlet.storage.statelog.retention.rows import LastBackup, now_us

if TYPE_CHECKING:
    from crewlet.storage.statelog.retention.backup import BackedUpDay, BackedUpLog, BackedUpSchedule

SCRATCH: Final = "backup.partial"
"""The folder beside the copies in which `crewlet backup` collects its files."""
MAX_ANSWER_WAIT_S: Final = 20.0
"""How long the verb `backup` waits before it answers that the copying goes on."""
MAX_COPIES: Final = 3
"""How often a backup copies everything, if a conversation is erased each time."""

log = structlog.get_logger(__name__)


class Wanted(Struct, frozen=True, forbid_unknown_fields=True):
    """`events`: also copy the history of events, which is often the largest part."""

    events: bool = True


class Collect(Wanted, frozen=True):
    """`into` is the folder to which the caller will move the files. It is only recorded."""

    into: str = ""


class Step(Struct, frozen=True, kw_only=True):
    """A finished file in `dir`. `fault` says why the copy of a log does not fit the log."""

    dir: str
    part: str
    bytes: int
    fault: str = ""


class Begun(Struct, frozen=True, kw_only=True):
    """A backup on the disk of `node`. If it is not `finished`, the node goes on copying.

    `missing` says why each damaged part was left out."""

    dir: str
    node: str
    finished: bool
    missing: dict[str, str] = {}


@dataclass
class _Copied:
    """What one copy has put into the folder so far. The fields are those of the manifest."""

    began: datetime
    logs: list[BackedUpLog] = field(default_factory=list)
    streams: list[StreamCopy] = field(default_factory=list)
    days: list[BackedUpDay] = field(default_factory=list)
    missing: dict[str, str] = field(default_factory=dict)


VERBS: Final = Verbs["Backups"]()


class Backups:
    """Makes this node's backups, one at a time."""

    def __init__(self, host: Host, retention: NodeRetention) -> None:
        self._host = host
        self._retention = retention
        self._busy = False
        self._backup_task: asyncio.Task[dict[str, str]] | None = None

    async def stop(self) -> None:
        await cancel_and_wait(self._backup_task)

    @VERBS.add("backup.collect", Collect, target=this_node, people_only=True, counts_as="harmless")
    async def collect(self, args: Wanted, caller: Caller) -> Rows:
        """Make a backup in a scratch folder, and yield a `Step` for each finished file.

        The caller moves the files to their destination, where the node's user may lack access.
        """
        if (state := self._host.state_logs.folder) is None:
            raise Refused("no_folder", "this node has no data folder, so it stores nothing")
        with self._exclusive():
            scratch = state.with_name(SCRATCH)
            await asyncio.to_thread(shutil.rmtree, scratch, ignore_errors=True)
            async with contextlib.aclosing(
                self._make_backup(scratch / secrets.token_hex(4), args)
            ) as run:
                async for step in run:
                    yield step

    @VERBS.add(
        "backup",
        Wanted,
        target=this_node,
        people_only=True,
        route="POST /backup",
        role="admin",
        about="Back up the fleet into the node's `retention.backup_dir`",
        row=Begun,
        counts_as="harmless",
    )
    async def store(self, args: Wanted, caller: Caller) -> Rows:
        if not (parent := self._host.settings.retention.backup_dir):
            raise Refused("no_folder", "set `retention.backup_dir` in this node's file")
        folder = Path.cwd() / parent / f"{self._host.clock.now():%Y%m%dT%H%M%S.%fZ}"
        task = asyncio.create_task(self._make_and_record(folder, args), name="backup")
        task.add_done_callback(_log_failure)
        # While an earlier backup runs, the new task fails as `busy`. `stop` needs the earlier one.
        if self._backup_task is None or self._backup_task.done():
            self._backup_task = task
        await asyncio.wait({task}, timeout=MAX_ANSWER_WAIT_S)
        missing = task.result() if task.done() else {}
        yield Begun(dir=str(folder), node=self._host.node_id, finished=task.done(), missing=missing)

    async def _make_and_record(self, folder: Path, args: Wanted) -> dict[str, str]:
        """Make a backup in `folder`, and note for each log how far it reaches.

        Return why each damaged part was left out.
        """
        from crewlet.storage.statelog.retention import backup

        with self._exclusive():
            faults = {step.part: step.fault async for step in self._make_backup(folder, args)}
        now = now_us(self._host.clock)
        manifest = backup.read_manifest(folder)
        for one in manifest.logs:
            if faults[one.log]:
                log.warning("backup_copy_unfit", log=one.log, problem=faults[one.log])
                continue
            generation, seq = one.position.offset
            noted = LastBackup(identity=one.identity, generation=generation, seq=seq, at_us=now)
            await self._retention.rows.note_backup(one.log, noted)
        return manifest.missing

    @contextlib.contextmanager
    def _exclusive(self) -> Iterator[None]:
        if self._busy:
            raise Refused("busy", "this node is making a backup; wait until it has ended")
        self._busy = True
        try:
            yield
        finally:
            self._busy = False

    def _record_event(self, body: BackupRequested) -> None:
        now = self._host.clock.now()
        event = Event.new(body.TYPE, at=now, trace=Trace.root(), source="operator", body=body)
        self._host.queue.record_soon(event)

    async def _make_backup(self, folder: Path, args: Wanted) -> AsyncGenerator[Step]:
        """Copy everything and write the manifest. A copy that an erasure overlaps is made again."""
        from crewlet.storage.statelog.retention import backup  # it imports SQLite's driver

        host = self._host
        finished = False
        copied = _Copied(host.clock.now())
        try:
            for left in reversed(range(MAX_COPIES)):
                await asyncio.to_thread(backup.make_folder, folder)
                has_erased = await host.watch_erasures()
                copied = _Copied(host.clock.now())
                async with contextlib.aclosing(self._copy(folder, args, copied)) as steps:
                    async for step in steps:
                        yield step
                if not await has_erased():
                    break
                if left:
                    await asyncio.to_thread(shutil.rmtree, folder)
            else:  # the last copy is kept, because it is better than no backup
                copied.missing["the latest erasures"] = (
                    "a restore may undo a part of them; try again while nothing is erased"
                )
            for part, problem in copied.missing.items():
                log.error("backup_incomplete", part=part, problem=problem)
            manifest = backup.Manifest(
                version=__version__,
                node=host.node_id,
                created=host.clock.now(),
                logs=tuple(copied.logs),
                began=copied.began,
                streams=tuple(copied.streams),
                days=tuple(copied.days),
                missing=copied.missing,
                logins=_logins(host.company()),
                schedules=_schedules(host.company()),
            )
            await asyncio.to_thread(backup.write_manifest, folder, manifest)
            finished = True
        except OSError as error:
            raise Refused("not_written", f"{folder} cannot be written: {error.strerror}") from None
        finally:
            into = args.into if isinstance(args, Collect) else ""
            body = BackupRequested(
                dir=into or str(folder),
                finished=finished,
                streams=len(copied.streams),
                missing=tuple(copied.missing),
            )
            self._record_event(body)
            if not finished:
                await asyncio.to_thread(shutil.rmtree, folder, ignore_errors=True)

    async def _copy(self, folder: Path, args: Wanted, copied: _Copied) -> AsyncGenerator[Step]:
        """Copy each database before its log, so that the restored log has all later records."""
        from crewlet.storage.statelog.retention import backup
        from crewlet.storage.statelog.schema import UnusableFile

        host = self._host
        for domain in host.state_logs.domains():
            try:
                keeper = self._retention.copy_to_back_up(domain.name)
                entry, fault = await backup.copy_of(keeper, folder)
            except (Refused, UnusableFile) as error:
                if not any(self._retention.keeper(one.name) for one in host.state_logs.domains()):
                    raise  # this is no data node
                copied.missing[domain.name] = str(error)
                continue
            copied.logs.append(entry)
            yield Step(dir=str(folder), part=entry.log, bytes=entry.bytes, fault=fault)
        await host.vitals.record.flush()
        for path in backup.days_in(host.data) if host.data and args.events else ():
            try:
                copied.days.append(await asyncio.to_thread(backup.copy_of_day, path, folder))
            except UnusableFile as error:
                copied.missing[f"the events of {path.stem}"] = str(error)
        if isinstance(host.broker, HasSnapshots):
            copies = host.broker.snapshot(
                folder, events=args.events, tables=host.tables(), missing=copied.missing
            )
            async with contextlib.aclosing(copies):
                async for copy in copies:
                    copied.streams.append(copy)
                    yield Step(dir=str(folder), part=copy.stream, bytes=copy.bytes)


def _logins(company: Company) -> tuple[tuple[str, str], ...]:
    """Return a seat and a tool server for each OAuth login that the company uses.

    Seats with the same server and account share a login, so only one of them is listed.
    """
    found = {
        (server.address.url, oauth.account): (seat.handle, server.name)
        for seat in company.agents()
        for server in seat.tools
        if (oauth := server.address.oauth) and oauth.grant == "login"
    }
    return tuple(found.values())


def _schedules(company: Company) -> tuple[BackedUpSchedule, ...]:
    from crewlet.storage.statelog.retention.backup import BackedUpSchedule

    return tuple(
        BackedUpSchedule(one.scope, one.name, one.cron, one.zone, one.shift_s)
        for one in company.schedules
    )


def _log_failure(task: asyncio.Task[dict[str, str]]) -> None:
    if not task.cancelled() and (error := task.exception()) is not None:
        log.error("backup_failed", problem=str(error))
