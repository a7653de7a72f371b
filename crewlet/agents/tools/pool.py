"""The running tool servers of a node: starts them on demand and stops those it no longer needs."""

import asyncio
import contextvars
import importlib
import secrets
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path
from types import ModuleType
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

import structlog

from crewlet.agents.tools.caller import Scope
from crewlet.agents.tools.credentials import Credentials
from crewlet.agents.tools.folders import Folders, LaunchSpec
from crewlet.agents.tools.limits import StartFailed
from crewlet.agents.tools.listings import Listings
from crewlet.company.sections.tools import ServerAddress, ToolServerSpec
from crewlet.errors import SeatBlocked

if TYPE_CHECKING:
    from crewlet.agents.tools.connection import Connection

STARTS_AT_ONCE: Final = 2
"""A start takes up to 2 s of CPU, and the node needs the CPU to renew its leases."""

SLOW_START_S: Final = 10.0
"""A start that takes longer no longer delays the others: it probably waits for the network."""

SWEEP_EVERY_S: Final = 1.0
"""How often the pool looks for servers that it can stop."""

RESUME_S: Final = 3600.0
"""How long a server is kept for a turn that a person has answered, but that is still queued."""

type TurnState = Literal["running", "suspended", ""]
"""`suspended`: the turn waits for a person. '': it neither runs nor waits for one."""

log = structlog.get_logger(__name__)


class _Key(NamedTuple):
    """Identifies a running server. `seat` is empty for a shared one.

    `conversation`, `checkout` and `hosts` are set only with `per: conversation`.
    """

    seat: str
    name: str
    address: ServerAddress
    conversation: str | None = None
    checkout: Path | None = None
    hosts: tuple[str, ...] = ()

    @classmethod
    def of(cls, handle: str, spec: ToolServerSpec, scope: Scope) -> _Key:
        if spec.per == "conversation":
            of_conversation = (scope.conversation, scope.checkout, scope.hosts)
            return cls(handle, spec.name, spec.address, *of_conversation)
        return cls("" if spec.shared else handle, spec.name, spec.address)


class Server:
    """One tool server, from its start to its end.

    - `users`: the number of calls that use it or wait for it.
    - `turns`: for each (seat, turn id) that has called it, until when it is kept for that turn.
    - `ready`: set when the start is over. `failure` then says whether it has failed.
    - `leave`: set to make the server stop.
    """

    connection: Connection
    task: asyncio.Task[None]

    def __init__(self, key: _Key, spec: ToolServerSpec) -> None:
        self.key = key
        self.spec = spec
        self.seats: set[str] = set()
        self.instance = secrets.token_hex(6)
        self.turns: dict[tuple[str, str], float] = {}
        self.users = 0
        self.used_at = 0.0
        self.ready = asyncio.Event()
        self.failure: StartFailed | None = None
        self.leave = asyncio.Event()

    def keep_for(self, handle: str, turn_id: str) -> None:
        self.turns[handle, turn_id] = asyncio.get_running_loop().time() + self.spec.idle_s


class ServerPool:
    """Runs at most `most` server processes. Servers at a URL do not count.

    `needed(handle, spec)` tells whether a seat is on this node and still has that server.
    `turn_state(handle, turn_id)` tells whether a turn is running or waits for a person.
    """

    def __init__(
        self,
        listings: Listings,
        needed: Callable[[str, ToolServerSpec], bool],
        turn_state: Callable[[str, str], TurnState],
        *,
        most: int,
        folders: Folders,
        credentials: Credentials,
    ) -> None:
        self._listings = listings
        self._needed = needed
        self._most = most
        self._turn_state = turn_state
        self._folders = folders
        self._credentials = credentials
        self._current: dict[_Key, Server] = {}  # the servers that take new calls
        self._all: set[Server] = set()  # also those that are retired but have not ended
        self._processes: set[Server] = set()  # those that count towards `most`
        self._starts = asyncio.Semaphore(STARTS_AT_ONCE)
        self._admission = asyncio.Lock()
        self._changed = asyncio.Event()
        self._sweeper: asyncio.TimerHandle | None = None
        self._loading: asyncio.Future[ModuleType] | None = None
        self._stopped = False

    def needs_start(self, handle: str, spec: ToolServerSpec, scope: Scope) -> bool:
        """Whether `use` would start a process."""
        return not spec.address.url and _Key.of(handle, spec, scope) not in self._current

    @asynccontextmanager
    async def use(self, handle: str, spec: ToolServerSpec, scope: Scope) -> AsyncIterator[Server]:
        """Yield the seat's server, and start it if necessary. Raises StartFailed."""
        if self._stopped:
            raise StartFailed("was not started, because the node is stopping")
        key = _Key.of(handle, spec, scope)
        server = self._current.get(key)
        if server is None or (server.ready.is_set() and server.connection.ended.is_set()):
            server = self._launch(key, spec, scope)
        server.spec = spec
        server.seats.add(handle)
        server.users += 1
        try:
            await server.ready.wait()
            if server.failure is not None:
                raise server.failure
            yield server
        finally:
            server.users -= 1
            server.used_at = asyncio.get_running_loop().time()
            self._changed.set()
            abandoned = server.users == 0 and not server.ready.is_set()
            if abandoned or self._current.get(key) is not server:
                self.retire(server)

    def on_turn(self, handle: str, turn_id: str) -> None:
        """Keep the servers of a resumed turn. It may end before a sweep sees it running."""
        for server in self._current.values():
            if (handle, turn_id) in server.turns:
                server.keep_for(handle, turn_id)

    def retire(self, server: Server) -> None:
        """Give the server no further calls, and stop it when its last call has ended."""
        if self._current.get(server.key) is server:
            del self._current[server.key]
        if server.users == 0:
            self._end(server)

    async def stop(self) -> None:
        """Stop all servers and wait for their processes."""
        self._stopped = True
        if self._sweeper is not None:
            self._sweeper.cancel()
        self._current.clear()
        for server in self._all:
            self._end(server)
        await asyncio.gather(*(server.task for server in self._all), return_exceptions=True)
        self._folders.close()

    def _end(self, server: Server) -> None:
        if not server.leave.is_set() and not server.ready.is_set():
            server.task.cancel()
        server.leave.set()

    def _launch(self, key: _Key, spec: ToolServerSpec, scope: Scope) -> Server:
        server = self._current[key] = Server(key, spec)
        self._all.add(server)
        # An empty context, because the server outlives the turn that started it.
        server.task = asyncio.create_task(self._run(server, scope), context=contextvars.Context())
        server.task.add_done_callback(lambda _: self._forget(server))
        if self._sweeper is None:
            self._sweep_later()
        return server

    def _forget(self, server: Server) -> None:
        self._fail(server, StartFailed("was stopped before it had started"))
        self._all.discard(server)
        self._processes.discard(server)
        self._changed.set()

    def _fail(self, server: Server, failure: StartFailed) -> None:
        """Take the server out of use. Calls that wait for its start get the reason."""
        if self._current.get(server.key) is server:
            del self._current[server.key]
        if not server.ready.is_set():
            server.failure = failure
            server.leave.set()
            server.ready.set()

    async def _run(self, server: Server, scope: Scope) -> None:
        """The task of one server: start it, and serve until it ends. A failure goes to `_fail`."""
        spec = server.spec
        key = server.key
        try:
            await self._load_client()
        except Exception as error:
            reason = f"cannot be used, because the `mcp` package did not load: {error}"
            self._fail(server, StartFailed(reason))
            return
        at_url = nullcontext() if spec.address.url else None
        try:
            async with (
                self._start_slot(server) as started,
                at_url or self._folders.launch_spec(spec, key.seat, scope) as launch,
            ):
                await self._connect(server, launch, started)
        except Exception as error:
            fix = error.fix if isinstance(error, SeatBlocked) else ""
            unexpected = StartFailed(f"could not be started: {error}", fix=fix)
            failure = error if isinstance(error, StartFailed) else unexpected
            log.warning("tool_server_failed", server=spec.name, seat=key.seat, reason=str(failure))
            if not server.ready.is_set():
                self._listings.of(spec.address).expire()
            self._fail(server, failure)

    async def _connect(
        self, server: Server, launch: LaunchSpec | None, started: Callable[[], None]
    ) -> None:
        """Connect to the server, and serve until it ends.

        With the protocol `auto`, a failed connection is tried again with an older protocol. The one
        that works is remembered for the next start.
        """
        from crewlet.agents.tools.connection import Connection, cause_of

        spec = server.spec
        listing = self._listings.of(server.spec.address)
        logins = await self._credentials.logins() if spec.address.oauth else None
        protocol = listing.protocol or spec.address.protocol
        first_failure = None
        while True:
            connection = server.connection = Connection(
                spec, protocol, launch, self._listings, self._credentials, logins
            )
            try:
                return await self._serve(server, started, protocol)
            except Exception as error:
                failure = connection.failure(error)
                fallback = connection.transport.fallback
                if not connection.connected:
                    listing.protocol = ""
                # An older protocol helps only if the connection itself failed, the protocol may be
                # chosen, and the error suggests one.
                if connection.connected or protocol != "auto" or not fallback(cause_of(error)):
                    # A URL that takes neither transport is better described by the first error.
                    wrong_url = protocol == "sse" and not (connection.connected or failure.fix)
                    raise (first_failure if first_failure and wrong_url else failure) from None
                protocol = fallback(cause_of(error))
                first_failure = failure

    async def _serve(self, server: Server, started: Callable[[], None], protocol: str) -> None:
        spec = server.spec
        connection = server.connection
        async with asyncio.timeout(spec.start_timeout_s) as limit, connection.open():
            await connection.list_tools()
            if protocol != spec.address.protocol:
                self._listings.of(spec.address).protocol = protocol
            limit.reschedule(None)
            started()
            server.ready.set()
            log.info("tool_server_started", server=spec.name, seat=server.key.seat)
            waits = [asyncio.create_task(each.wait()) for each in (server.leave, connection.ended)]
            try:
                await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
            finally:
                for wait in waits:
                    wait.cancel()
            self.retire(server)

    async def _load_client(self) -> None:
        """Import the `mcp` package once, in a thread, so that the event loop is not blocked."""
        if self._loading is None:
            load = asyncio.to_thread(importlib.import_module, "crewlet.agents.tools.connection")
            self._loading = asyncio.ensure_future(load)
        await asyncio.shield(self._loading)

    @asynccontextmanager
    async def _start_slot(self, server: Server) -> AsyncIterator[Callable[[], None]]:
        """Wait until a process may start. Yield the function that reports the end of its start."""
        if server.spec.address.url:
            yield lambda: None
            return
        async with self._admission:
            await self._make_room()
            await self._starts.acquire()
            self._processes.add(server)
        held = True

        def release() -> None:
            nonlocal held
            if held:
                held = False
                self._starts.release()

        timer = asyncio.get_running_loop().call_later(SLOW_START_S, release)
        try:
            yield release
        finally:
            timer.cancel()
            release()

    async def _make_room(self) -> None:
        """Wait until fewer than `most` processes run, and stop idle servers to get there.

        The server that has been idle longest is stopped first. One that a running or suspended turn
        has used is stopped last.
        """
        while len(self._processes) >= self._most:
            self._changed.clear()
            idle = [each for each in self._processes if each.users == 0]
            if idle and not any(each.leave.is_set() for each in idle):
                self.retire(min(idle, key=lambda each: (self._is_held(each), each.used_at)))
            await self._changed.wait()

    def _is_held(self, server: Server) -> bool:
        return any(self._turn_state(*turn) for turn in server.turns)

    def _sweep_later(self) -> None:
        loop = asyncio.get_running_loop()
        self._sweeper = loop.call_later(SWEEP_EVERY_S, self._sweep, context=contextvars.Context())

    def _sweep(self) -> None:
        """Retire the servers that no seat of this node has any more, or that are idle too long."""
        now = asyncio.get_running_loop().time()
        for server in list(self._current.values()):
            server.seats = {each for each in server.seats if self._needed(each, server.spec)}
            for turn, until in list(server.turns.items()):
                if state := self._turn_state(*turn):
                    more_s = RESUME_S if state == "suspended" else server.spec.idle_s
                    server.turns[turn] = now + more_s
                elif now >= until:
                    del server.turns[turn]
                    server.connection.forget(turn[1])
            unused = not server.turns and now - server.used_at >= server.spec.idle_s
            idle = not server.seats or unused
            if idle and server.users == 0:
                self.retire(server)
        self._sweeper = None
        if self._current:
            self._sweep_later()
