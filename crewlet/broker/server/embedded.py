"""The embedded nats-server: a supervised child process.

By default it listens on a free port of 127.0.0.1 and requires credentials generated for this boot.
It dies with its parent (docs/internals/adr/0002).
"""

import asyncio
import contextlib
import math
import os
import secrets
import signal
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import structlog

from actors import syscalls
from actors.machines.retry_policy import Backoff
from actors.ports import Unavailable
from actors.tasks import cancel_and_wait
from crewlet.broker.health import SERVER_DOWN, Trouble
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.broker.server import files as server_files
from crewlet.broker.server import launch, store_owner
from crewlet.broker.server.config import ServerSpec, configuration
from crewlet.broker.server.files import LOG
from crewlet.broker.server.log_monitor import CHECK_EVERY_S, DiskWatch, LogTail, PeerRefusals
from crewlet.broker.server.namesake import refuse_namesake
from crewlet.broker.server.progress import Progress
from crewlet.broker.server.space import Space, out_of_space, space_of
from crewlet.broker.server.store_check import NOTE_EVERY_S, StoreCheck
from crewlet.broker.server.store_lock import StoreLock
from crewlet.broker.settings import ClusterMember, LeafLink, Sync, link_files
from crewlet.common.user_code import run_in_thread
from crewlet.errors import BrokerRefused

SPACE_CACHE_S: Final = 0.05
"""How long `recent_space` reuses one measurement of the free disk space."""

log = structlog.get_logger(__name__)

USER: Final = "crewlet"
START_STALL_S: Final = 60.0
"""A starting server is given up after it has made no progress for this long."""

STOP_STALL_S: Final = 3.0
"""A stopping server is killed after this long without work. A kill loses nothing, but the next
start must read the whole store."""

GOGC: Final = "40"
"""The garbage that the server's heap may hold, in percent of its data. With Go's default of 100, a
finished turn costs up to 820 bytes."""

LARGE_STORE_GOGC: Final = "10"
LARGE_STORE_BYTES: Final = 2**30
"""After a kill the server reads its whole store, and keeps that garbage for minutes. With 300,000
turns, the lower setting saves 80 MiB and costs 2 s of CPU."""

BACKOFF_S: Final = (0.05, 5.0)
_ANYWHERE: Final = ("0.0.0.0", "::", "[::]")  # noqa: S104 - compared, not bound
HEALTHY_S: Final = 30.0
"""After the server has run this long, the restart backoff is reset."""

MAX_FAILURES: Final = 10
"""Failed starts and runs in a row after which the server is given up. A full disk is waited out."""

SPACE_WAIT_S: Final = 300.0
"""How long the first start waits for space on a full disk."""


async def _in_thread(job: Callable[[], None]) -> None:
    """Not in the loop's pool: handlers that wait for this server may have taken all its threads."""

    def run(_: None) -> threading.Thread:
        job()
        return threading.current_thread()

    thread = await run_in_thread(run, None, "broker-files")
    thread.join()  # it is only ending, and a node that has stopped leaves no thread


class EmbeddedServer:
    """Keeps one nats-server running on one folder between `start` and `stop`.

    With `sync` None, streams are in memory and the folder holds only run files. `member` makes the
    server a cluster member; `leaf` makes it a leaf, which forwards to the members. `on_moved`
    receives the new URL if a restarted server could not get its old port. `on_restarted` is called
    after each restart, and `on_failure` with the reason if the server is given up.

    Call `start` on the main thread: PDEATHSIG kills the child when the calling thread ends.
    """

    def __init__(
        self,
        folder: Path,
        *,
        sync: Sync | None = "always",
        member: ClusterMember | None = None,
        leaf: LeafLink | None = None,
        on_moved: Callable[[str], None] | None = None,
    ) -> None:
        self._folder = folder
        self._password = secrets.token_hex(32)
        self._spec = ServerSpec(USER, self._password, sync, member, leaf)
        self._lock = StoreLock(folder)
        self._program: Path | None = None
        self._child: asyncio.subprocess.Process | None = None
        self._lifeline: int | None = None  # macOS: the child ends when this pipe closes
        self._port = -1
        self._listening_pid = 0  # of the last child that got as far as listening
        self._up = False
        self._stopped = False
        self._booting: asyncio.Task[None] | None = None
        self._supervising: asyncio.Task[None] | None = None
        self._has_store = sync is not None and leaf is None
        self._store_check = StoreCheck(folder, is_member=member is not None and bool(member.routed))
        self._space = Space(0, 0)
        self._measured_at = -math.inf
        self._failures = 0
        self._error = ""  # why the server is down, or must be restarted
        self._full = self._was_low = False
        self._full_since = 0.0
        self.on_moved = on_moved
        self.on_restarted: Callable[[], None] = lambda: None
        self.on_failure: Callable[[str], None] = lambda reason: None

    @property
    def url(self) -> str:
        host = self._spec.host
        return f"nats://{'127.0.0.1' if host in _ANYWHERE else host}:{self._port}"

    @property
    def folder(self) -> Path:
        return self._folder

    @property
    def log(self) -> Path:
        """The path of the server's log file."""
        return self._folder / LOG

    @property
    def address(self) -> Address:
        """The address for the client. Only the client and the child see these credentials."""
        return Address((self.url,), user=USER, password=self._password)

    @property
    def pid(self) -> int | None:
        """The pid of the current child, or None."""
        return self._child.pid if self._child is not None else None

    @property
    def ready(self) -> bool:
        """True if a child is running and has reported its port."""
        return self._up

    @property
    def space(self) -> Space:
        """The space on the store's disk now. A server without a store never lacks any."""
        self._space = space_of(self._folder) if self._has_store else Space(0, 0)
        self._measured_at = time.monotonic()
        return self._space

    @property
    def recent_space(self) -> Space:
        """Like `space`, but cheap enough to call for each event.

        It reuses a measurement that is younger than SPACE_CACHE_S, unless that found the space low.
        """
        is_fresh = time.monotonic() - self._measured_at < SPACE_CACHE_S
        return self._space if is_fresh and not self._space.low else self.space

    def trouble(self) -> Trouble | None:
        """Return why the server cannot take new messages now, or None if it can."""
        space = self.space
        self._report_space(space)  # a refusal between two checks of the monitor is logged too
        if self._full or space.low:
            return out_of_space(self._folder, space, stopped=self._full or space.full)
        if not self._up:
            detail = f"{self._error or 'it is being restarted'} (folder {self._folder})"
            return Trouble(SERVER_DOWN, "the embedded broker is not running", detail)
        return None

    async def start(self) -> None:
        """Start the server and wait until it listens. A failed start leaves nothing behind.

        Raises NodeRefused if another process has the folder or the member's name, BrokerRefused if
        the server cannot run, and Unavailable if its disk stays full for SPACE_WAIT_S.
        """
        if self._stopped:
            raise BrokerRefused("the embedded broker was stopped: open another one")
        if self._supervising is not None:
            return
        self._booting = asyncio.create_task(self._boot())
        try:
            await asyncio.wait({self._booting})
        except asyncio.CancelledError:
            await self._shut_down()  # the boot may just have succeeded
            raise
        if self._booting.cancelled():
            raise BrokerRefused("the embedded broker was stopped while it started")
        self._booting.result()

    async def stop(self) -> None:
        """Stop the child, even during its start; kill it if it is stuck. Idempotent.

        The server cannot be started again, because its credentials are for one boot.
        """
        self._stopped = True
        await self._shut_down()

    # -- internals -------------------------------------------------------------------------

    async def _shut_down(self) -> None:
        await cancel_and_wait(self._booting)
        await cancel_and_wait(self._supervising)  # read only now, because the boot starts it
        self._supervising = None
        await self._end_child_and_unlock()
        self._cut_lifeline()

    async def _boot(self) -> None:
        try:
            async with asyncio.timeout(SPACE_WAIT_S):
                await self._wait_for_space()
        except TimeoutError:
            raise Unavailable(f"the disk of {self._folder} is full: free space on it") from None
        try:
            await self._first_spawn()
        except OSError as error:
            raise BrokerRefused(
                f"the embedded broker cannot run in {self._folder}: {error}"
            ) from None
        self._supervising = asyncio.create_task(self._supervise())
        log.info("broker_server_started", pid=self.pid, port=self._port)

    async def _first_spawn(self) -> None:
        server_files.prepare_folder(self._folder)
        await self._lock.take()
        try:
            if self._has_store:
                await self._check_store_owner()
            server_files.clean(self._folder)
            self._program = server_files.find_program()
            await server_files.check_version(self._program)
            await self._spawn(self._spec.wanted_port)
            if (member := self._spec.member) is not None and member.routed:
                await refuse_namesake(member, self.url)
        except BaseException:
            await self._end_child_and_unlock()
            raise

    async def _check_store_owner(self) -> None:
        """Check that the store fits this server's role, cluster member or alone, and mark it so."""
        member = self._spec.member
        if member is not None and (owner := store_owner.owner_of(member)):
            store_owner.check_member(self._folder, owner)
            await refuse_namesake(member)
            store_owner.write(self._folder, owner)
        else:
            store_owner.check_alone(self._folder)
            store_owner.note_alone(self._folder)

    async def _end_child_and_unlock(self) -> None:
        try:
            await self._end_child()
            if self._lock.held:
                await self._note_checksums(is_stopped=True)
        finally:
            if self._lock.held:
                server_files.clean(self._folder)
                self._lock.free()

    async def _spawn(self, port: int) -> None:
        """Start a child and wait until it listens. A failure leaves no child."""
        if self._has_store:
            await _in_thread(self._store_check.check)
        server_files.clean(self._folder)
        for part in (self._spec.member, self._spec.leaf):
            if part is not None:
                link_files(self._folder, part.files())
        server_files.write_config(self._folder, configuration(self._spec, port))
        self._child = await self._fork()
        try:
            self._port = await self._wait_for_port(self._child)
            self._up, self._listening_pid = True, self._child.pid
        except BaseException:
            await self._end_child()
            raise
        finally:
            # The file holds secrets, and the server has read it or has failed.
            (self._folder / server_files.CONFIG).unlink(missing_ok=True)

    async def _fork(self) -> asyncio.subprocess.Process:
        stored = server_files.stored_bytes(self._folder)
        gogc = GOGC if stored < LARGE_STORE_BYTES else LARGE_STORE_GOGC
        output = os.open(
            self._folder / server_files.OUTPUT, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600
        )
        self._cut_lifeline()
        stdin, self._lifeline = os.pipe() if syscalls.MACOS else (asyncio.subprocess.DEVNULL, None)
        lock = os.dup(self._lock.fd)  # the lock's own descriptor is dropped at a fork
        try:
            return await asyncio.create_subprocess_exec(
                *(server_files.find_python(), "-I", "-S", launch.__file__, str(os.getpid())),
                *(str(self._program), "-c", server_files.CONFIG),
                cwd=self._folder,
                # Do not pass on the node's environment: it may hold vendor keys.
                env={"TMPDIR": os.environ.get("TMPDIR", "/tmp"), "GOGC": gogc},  # noqa: S108
                stdin=stdin,
                stdout=output,
                stderr=output,
                start_new_session=True,
                pass_fds=(lock,),
            )
        finally:
            os.close(lock)
            os.close(output)
            if syscalls.MACOS:
                os.close(stdin)

    def _cut_lifeline(self) -> None:
        """End the shell that guards the last child on macOS (launch.py)."""
        if self._lifeline is not None:
            os.close(self._lifeline)
            self._lifeline = None

    async def _wait_for_port(self, child: asyncio.subprocess.Process) -> int:
        """Wait until the child listens, and return its port. Raises BrokerRefused."""
        progress = Progress(child.pid, START_STALL_S, "broker_server_recovering")
        while not progress.is_stuck():
            if child.returncode is not None:
                reason = server_files.last_words(self._folder)
                raise BrokerRefused(f"the embedded broker did not start: {reason}")
            port = server_files.read_port(self._folder, child.pid)
            if port is not None:
                return port
            await asyncio.sleep(0.005)
        raise BrokerRefused(f"the embedded broker was not ready and idle for {START_STALL_S:.0f} s")

    async def _supervise(self) -> None:
        """Restart the server whenever it exits, until it has failed MAX_FAILURES times in a row."""
        waits = Backoff(*BACKOFF_S).waits()
        while (child := self._child) is not None:
            since = time.monotonic()
            code = await self._monitor(child)
            self._up = False
            if time.monotonic() - since > HEALTHY_S:
                waits = Backoff(*BACKOFF_S).waits()
                self._failures = 0
            delay_s = next(waits)
            if self._error or code > 0:  # a signal from outside is not the server's failure
                self._failures += 1
                self._error = self._error or server_files.last_words(self._folder)
            log.error(
                "broker_server_died",
                pid=child.pid,
                code=code,
                reason=self._error,
                again_in_s=delay_s,
            )
            await asyncio.sleep(delay_s)
            if not await self._respawn():
                reason = f"the embedded broker in {self._folder} keeps failing: {self._error}"
                log.critical("broker_server_given_up", reason=reason, tries=self._failures)
                self.on_failure(reason)
                return

    async def _monitor(self, child: asyncio.subprocess.Process) -> int:
        """Monitor the child until it exits, and return its exit code.

        After a write error the server does not resume writing, so it is terminated, to be
        restarted. On a full disk that waits until there is space again.
        """
        disk = DiskWatch(self.log, self._folder)
        peers = PeerRefusals(LogTail(self.log))
        ended = asyncio.ensure_future(child.wait())
        noted_at = time.monotonic()
        try:
            while True:
                await asyncio.wait({ended}, timeout=CHECK_EVERY_S)
                for host, reason in peers.look(time.monotonic()):
                    log.warning("broker_peer_trouble", peer=host, reason=reason)
                if ended.done():
                    return ended.result()
                self._error = self._error or self._write_error(disk)
                self._report_space(self.space)
                if self._error:
                    with contextlib.suppress(ProcessLookupError):
                        # A server that ignored the first signal is killed.
                        child.send_signal(signal.SIGTERM if self._up else signal.SIGKILL)
                    self._up = False
                elif time.monotonic() - noted_at >= NOTE_EVERY_S:
                    noted_at = time.monotonic()
                    await self._note_checksums(is_stopped=False)
        finally:
            ended.cancel()

    async def _note_checksums(self, *, is_stopped: bool) -> None:
        """Keep the checksums recent, so that little must be hashed after a kill."""
        if self._has_store:
            with contextlib.suppress(RuntimeError):  # no thread starts during `atexit`
                await _in_thread(lambda: self._store_check.note(is_stopped=is_stopped))

    def _write_error(self, disk: DiskWatch) -> str:
        """Return the reason why the server must be restarted now; empty if there is none."""
        found = disk.look() if self._has_store else "fine"
        self._full = disk.full
        if found == "full":
            self._log_full()
            self._full_since = time.monotonic()
        if disk.full:
            # With a little space, a new server may handle queued messages and so free the rest.
            due = time.monotonic() - self._full_since > HEALTHY_S
            return "its disk was full" if due and not self.space.full else ""
        if found == "room again":
            log.warning("broker_disk_has_room", pid=self.pid)
            return disk.write_error or "its disk was full"
        if self._has_store and not os.access(self._folder, os.W_OK):
            return disk.write_error or "its folder is missing or not writable"
        return disk.write_error

    def _report_space(self, space: Space) -> None:
        if space.low and not self._was_low:
            trouble = out_of_space(self._folder, space, stopped=space.full)
            log.error("broker_disk_low", folder=str(self._folder), note=str(trouble))
        elif self._was_low and not space.low:
            log.warning("broker_accepts_again", folder=str(self._folder))
        self._was_low = space.low

    def _log_full(self) -> None:
        note = "the broker cannot store messages; it resumes when space is freed"
        log.critical("broker_disk_full", folder=str(self._folder), note=note)

    async def _wait_for_space(self) -> None:
        """Wait while the disk is full, because a server cannot start on a full disk."""
        if space_of(self._folder).full:
            self._log_full()
        while space_of(self._folder).full:  # noqa: ASYNC110 - free space has no notification
            await asyncio.sleep(CHECK_EVERY_S)

    async def _respawn(self) -> bool:
        """Restart the server; False if it has failed too often. Prefer the old port, so that
        clients reconnect by themselves, and use a new one if that is taken."""
        old = self._port
        waits = Backoff(*BACKOFF_S).waits()
        for attempt, delay_s in zip(range(MAX_FAILURES - self._failures), waits, strict=False):
            await self._wait_for_space()
            try:
                await self._spawn(old if attempt % 2 == 0 else self._spec.wanted_port)
            except (BrokerRefused, OSError) as error:
                self._failures = self._failures + 1
                self._error = str(error)
                log.error(
                    "broker_server_down",
                    folder=str(self._folder),
                    error=self._error,
                    again_in_s=delay_s,
                )
                await asyncio.sleep(delay_s if attempt > 0 and self._failures < MAX_FAILURES else 0)
                continue
            self._error = ""
            self._full = False
            log.warning("broker_server_restarted", pid=self.pid, port=self._port)
            if self._port != old and self.on_moved is not None:
                self.on_moved(self.url)
            self.on_restarted()
            return True
        return False

    async def _end_child(self) -> None:
        """Stop the child with SIGTERM, and kill it if it gets stuck.

        A child that has not listened yet has nothing to save, and is killed at once.
        """
        ready = self._child is not None and self._child.pid == self._listening_pid
        child = self._child
        self._child = None
        self._up = False
        if child is None or child.returncode is not None:
            return
        try:
            child.send_signal(signal.SIGTERM)
            progress = Progress(child.pid, STOP_STALL_S, "broker_server_stopping")
            while child.returncode is None and ready and not progress.is_stuck():
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(child.wait(), STOP_STALL_S / 4)
            if child.returncode is None and ready:
                log.info("broker_server_killed", pid=child.pid, after_s=STOP_STALL_S)
        finally:
            # Also kill the child if the wait was cancelled.
            if child.returncode is None:
                with contextlib.suppress(ProcessLookupError):
                    child.kill()
                await child.wait()
