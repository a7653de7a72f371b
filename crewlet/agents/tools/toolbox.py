"""`Toolbox` gives turns the tools of the MCP servers that the company file names for their seat."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from crewlet.agents.tools.caller import Caller, Scope
from crewlet.agents.tools.credentials import Credentials, HeaderValue
from crewlet.agents.tools.folders import Folders
from crewlet.agents.tools.forms import Form
from crewlet.agents.tools.limits import CallLost, SessionExpired, StartFailed
from crewlet.agents.tools.listings import Listings
from crewlet.agents.tools.offer import ListedTool, OfferedTool, by_name, check_rules, offered_by
from crewlet.agents.tools.pool import ServerPool, TurnState
from crewlet.agents.tools.turn_call import TurnCall, scope_of
from crewlet.broker.coordination.store import Store
from crewlet.company import Company
from crewlet.company.secret import as_written
from crewlet.company.sections.tools import ToolServers, ToolServerSpec
from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.tool import Tool, ToolResult, ToolsUnavailable
from crewlet.turns.contract.turn import Turn

NO_TURN = Scope()


class ServerFailed(ToolsUnavailable):
    """A tool server did not list its tools.

    `fix` is empty if the cause is an outage. `stderr` has the server's last lines.
    """

    def __init__(self, handle: str, name: str, failure: StartFailed, wait_s: float) -> None:
        super().__init__(f"the tool server {name} {failure}")
        fix = f"correct `tools.{name}` or the server; `crewlet tools ls SEAT` tries it"
        self.fix = "" if failure.outage else (failure.fix or fix).replace("SEAT", handle)
        self.has_own_fix = bool(self.fix and failure.fix)
        self.retry_after_s = wait_s
        self.stderr = failure.stderr


class Toolbox:
    """The ToolSource for MCP servers. It starts none until a seat with `tools:` needs it.

    - `owns(handle)`: whether a seat is on this node.
    - `turn_state(handle, turn_id)`: whether a turn runs or waits for a person.
    - `folder`: the company file's folder. `data`: the node's data folder.
    - `store`: keeps OAuth tokens.
    """

    def __init__(
        self,
        company: Callable[[], Company],
        *,
        owns: Callable[[str], bool] = lambda handle: True,
        turn_state: Callable[[str, str], TurnState] = lambda handle, turn_id: "",
        max_servers: int = 32,
        folder: Path | None = None,
        data: Path | None = None,
        store: Store | None = None,
        header_value: HeaderValue = as_written,
    ) -> None:
        self._company = company
        self._owns = owns
        self.listings = Listings()
        self.folders = Folders(folder, data)
        self.credentials = Credentials(store, self.folders.company, header_value)
        self._pool = ServerPool(
            self.listings,
            self._needed,
            turn_state,
            most=max_servers,
            folders=self.folders,
            credentials=self.credentials,
        )

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        """Return the seat's tools, sorted by name. Raises ToolsUnavailable."""
        handle = turn.seat.handle
        if not (servers := self.servers_of(handle)):
            return ()
        scope = scope_of(turn)
        self._pool.on_turn(handle, turn.turn_id)
        for spec in servers:
            listing = self.listings.of(spec.address)
            if not listing.is_fresh(needs_start=self._pool.needs_start(handle, spec, scope)):
                listing.expire()
        return [each.tool for each in (await self.offered(handle, scope)).values()]

    async def call(
        self, turn: Turn, name: str, arguments: Mapping[str, Any]
    ) -> ToolResult | Parked:
        """Call one of `tools`. A failure is returned, not raised."""
        handle = turn.seat.handle
        try:
            offered = await self.find(handle, name, scope_of(turn))
        except ToolsUnavailable as error:
            return _not_made(str(error))
        if offered is None:
            return _not_made(f"the tool {name[:80]} is no longer available")
        caller = TurnCall(turn, offered, arguments)
        return await caller.run(lambda: self.call_offered(handle, offered, arguments, caller))

    def servers_of(self, handle: str) -> ToolServers:
        seat = self._company().seat(handle)
        return () if seat is None else seat.tools

    async def offered(self, handle: str, scope: Scope = NO_TURN) -> Mapping[str, OfferedTool]:
        """Return the seat's tools by full name. Raises ToolsUnavailable."""
        servers = self.servers_of(handle)
        return await self._offered(handle, servers, scope) if servers else {}

    async def find(self, handle: str, name: str, scope: Scope = NO_TURN) -> OfferedTool | None:
        """Return the seat's tool with this full name. Raises ToolsUnavailable."""
        servers = [each for each in self.servers_of(handle) if name.startswith(f"{each.name}__")]
        return (await self._offered(handle, servers, scope)).get(name)

    async def listing(
        self, handle: str, spec: ToolServerSpec, scope: Scope = NO_TURN, *, cached: bool = True
    ) -> Sequence[ListedTool]:
        """Return all tools of a server, offered or not. Raises ServerFailed."""
        listing = self.listings.of(spec.address)
        if not cached:
            listing.expire()
        if not listing.is_valid():
            try:
                # `_list` returns its failure. Try twice: the first connection may have broken while
                # it was idle, and the second is a new one.
                if await self._list(handle, spec, scope) and (
                    failure := await self._list(handle, spec, scope)
                ):
                    raise failure
            except StartFailed as error:
                raise ServerFailed(handle, spec.name, error, listing.wait_s()) from None
        return self.listings.of(spec.address).tools

    async def call_offered(
        self,
        handle: str,
        offered: OfferedTool,
        arguments: Mapping[str, Any],
        caller: Caller | None = None,
    ) -> ToolResult | Form:
        """Call a tool. The result of a writing call that gets no usable answer is `unknown`.

        If the server asks a question that `caller` cannot answer yet, its Form is returned, and the
        call waits for the answer.
        """
        spec = offered.server
        caller = caller or Caller()
        try:
            msgspec.json.encode(arguments)
        except TypeError, ValueError, RecursionError:
            return _not_made("its arguments are not valid JSON text")
        try:
            try:
                outcome = await self._call(handle, offered, arguments, caller)
            except SessionExpired:
                outcome = await self._call(handle, offered, arguments, caller)
        except SessionExpired:
            return _not_made(f"the tool server {spec.name} forgets its sessions")
        except (StartFailed, CallLost) as error:
            if isinstance(error, StartFailed) and not caller.continues:
                return _not_made(f"the tool server {spec.name} {error}")
            text = f"The tool server {spec.name} {error}"
            return ToolResult(text, failed=True, unknown=offered.tool.writes)
        if isinstance(outcome, ToolResult) and outcome.failed:
            self.listings.of(spec.address).expire()  # it may have changed without a notification
        return outcome

    async def stop(self) -> None:
        """Stop all servers."""
        await self._pool.stop()

    async def _offered(
        self, handle: str, servers: Sequence[ToolServerSpec], scope: Scope
    ) -> dict[str, OfferedTool]:
        used = [spec for spec in servers if spec.read or spec.write]
        listings = await asyncio.gather(
            *(self.listing(handle, spec, scope) for spec in used), return_exceptions=True
        )
        offers = []
        for spec, listing in zip(used, listings, strict=True):
            if isinstance(listing, BaseException):
                raise listing
            try:
                check_rules(spec, listing)
            except ToolsUnavailable as error:
                self.listings.of(spec.address).expire()  # the remedy may be at the server
                error.fix = error.fix.replace("SEAT", handle)
                raise
            offers.append(offered_by(spec, listing))
        return by_name(offers)

    async def _list(self, handle: str, spec: ToolServerSpec, scope: Scope) -> StartFailed | None:
        """Renew the listing, and return None on success.

        Raises StartFailed if the server cannot start. Returns the failure if it runs but does not
        list its tools.
        """
        async with self._pool.use(handle, spec, scope) as server:
            try:
                if not self.listings.of(spec.address).is_valid():  # a start also reads the list
                    async with asyncio.timeout(spec.start_timeout_s):
                        await server.connection.list_tools()
            except Exception as error:
                self._pool.retire(server)
                return server.connection.failure(error)
            return None

    async def _call(
        self, handle: str, offered: OfferedTool, arguments: Mapping[str, Any], caller: Caller
    ) -> ToolResult | Form:
        spec = offered.server
        async with self._pool.use(handle, spec, caller.scope) as server:
            if turn_id := caller.scope.turn_id:
                server.keep_for(handle, turn_id)
            caller.instance = server.instance if server.connection.transport.has_session else ""
            try:
                return await server.connection.call(offered, arguments, caller)
            except BaseException as error:
                # Stop a server whose state is in doubt, also after a cancellation, so that it does
                # not go on with the call. A server at a URL is always retired: a new HTTP session
                # costs little, and the old one may have caused the error.
                usable = isinstance(error, SessionExpired) or (
                    isinstance(error, CallLost) and not error.broken
                )
                if not usable or spec.address.url:
                    self._pool.retire(server)
                raise

    def _needed(self, handle: str, spec: ToolServerSpec) -> bool:
        """Whether the seat is on this node, and the company file still gives it this server."""
        return self._owns(handle) and any(
            (each.name, each.address, each.shared, each.per)
            == (spec.name, spec.address, spec.shared, spec.per)
            for each in self.servers_of(handle)
        )


def _not_made(reason: str) -> ToolResult:
    return ToolResult(f"The call was not made: {reason}", failed=True)
