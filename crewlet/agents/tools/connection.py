"""One connection to an MCP server. Importing this module loads the `mcp` package, which is slow."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Final

import structlog
from mcp import Client, types
from mcp.client.oauth import OAuthError
from mcp.shared.exceptions import ConnectionClosedError, MCPError, SessionNotFoundError
from msgspec import structs

from crewlet.agents.tools import fields, limits, results
from crewlet.agents.tools.caller import Caller
from crewlet.agents.tools.credentials import Credentials
from crewlet.agents.tools.folders import LaunchSpec
from crewlet.agents.tools.forms import Form, form_of
from crewlet.agents.tools.http import HttpTransport
from crewlet.agents.tools.limits import CallLost, Overdue, SessionExpired, StartFailed
from crewlet.agents.tools.listed import READ_RESOURCE, listed_tool
from crewlet.agents.tools.listings import Listing, Listings
from crewlet.agents.tools.logins import Logins
from crewlet.agents.tools.offer import ListedTool, OfferedTool
from crewlet.agents.tools.running_call import CURRENT, RunningCall
from crewlet.agents.tools.stdio import StdioTransport
from crewlet.common.redaction import redacted
from crewlet.common.version import __version__
from crewlet.company.sections.tools import ToolServerSpec
from crewlet.turns.contract.tool import ToolResult

RELISTEN_S: Final = 30.0
"""The wait before a subscription to changes that has ended is opened again."""

RESOURCES_TIMEOUT_S: Final = 3.0
"""How long the tool list waits for the list of resources."""

_NOT_RUN: Final = (
    types.INVALID_PARAMS,
    types.METHOD_NOT_FOUND,
    types.HEADER_MISMATCH,
    types.MISSING_REQUIRED_CLIENT_CAPABILITY,
    types.UNSUPPORTED_PROTOCOL_VERSION,
    types.URL_ELICITATION_REQUIRED,
    limits.NOT_ACCEPTED,
)
"""Errors with which a server refuses a request before it runs it."""

_MAX_ERROR_CHARS: Final = 500
"""The most characters of a server's error that a message quotes."""

log = structlog.get_logger(__name__)


class Connection:
    """Lists and calls tools while `open` is entered.

    `launch` says how the server's process is started. It is None for a server at a URL.
    """

    _client: Client

    def __init__(
        self,
        spec: ToolServerSpec,
        protocol: str,
        launch: LaunchSpec | None,
        listings: Listings,
        credentials: Credentials,
        logins: Logins | None,
    ) -> None:
        self._spec = spec
        self._protocol = protocol
        self._listings = listings
        self._logins = logins
        self.transport: HttpTransport | StdioTransport
        if launch is None:
            auth = None if logins is None else logins.auth(spec.address)
            self.transport = HttpTransport(
                spec.address, self._listing, credentials.header_value, auth, sse=protocol == "sse"
            )
        else:
            self.transport = StdioTransport(spec.name, spec.address, launch)
        self.ended = self.transport.ended
        self.connected = False
        self._has_resources: bool | None = None
        self._running: set[RunningCall] = set()
        # Calls that wait for a person's answer, by turn id and the caller's key.
        self._waiting: dict[tuple[str, str], RunningCall] = {}

    @property
    def _listing(self) -> Listing:
        return self._listings.of(self._spec.address)

    @property
    def _is_stateless(self) -> bool:
        """Whether the server speaks the protocol of 2026-07-28 or later."""
        return self._client.session.discover_result is not None

    @asynccontextmanager
    async def open(self) -> AsyncIterator[None]:
        """Connect. The same task must enter and leave the block."""
        self._client = Client(
            self.transport.open(),
            mode="auto" if self._protocol == "auto" else "legacy",
            client_info=types.Implementation(name="crewlet", version=__version__),
            message_handler=self._on_message,
            elicitation_callback=self._on_question,
            cache=None,
            validate_tool_results=False,  # a server's schema could keep the validator busy
        )
        async with self._client:
            self.connected = True
            self._listing.unused |= fields.unused_in(self._client.server_capabilities)
            listening = asyncio.create_task(self._listen())
            try:
                yield
            finally:
                listening.cancel()
                await asyncio.gather(*(call.cancel() for call in self._waiting.values()))

    def failure(self, error: BaseException) -> StartFailed:
        """Turn any error of this connection into a StartFailed that says what the server did.

        A plain TimeoutError is taken to come from the start or from listing the tools.
        """
        error = cause_of(error)
        if isinstance(error, OAuthError) and self._logins is not None:
            return self._logins.failure(self._spec, error)
        text = redacted(str(error))[:_MAX_ERROR_CHARS]
        if isinstance(error, TimeoutError) and not isinstance(error, Overdue):
            text = f"did not answer within {self._spec.start_timeout_s:g} s (`start_timeout_s`)"
        elif isinstance(error, MCPError) and not isinstance(error, ConnectionClosedError):
            if error.code not in (limits.ANSWER_LOST, limits.NOT_ACCEPTED):
                text = f"answered with an error: {text}"
            if error.code == types.URL_ELICITATION_REQUIRED:
                text += (
                    f"; a person must first visit: {redacted(str(error.data))[:_MAX_ERROR_CHARS]}"
                )
        elif isinstance(error, ConnectionClosedError) or type(error).__module__ == "httpx2":
            cause = error.__cause__
            detail = text if cause is None else redacted(str(cause)) or type(cause).__name__
            text = f"could not be reached or closed the connection: {detail[:_MAX_ERROR_CHARS]}"
        elif not isinstance(error, StartFailed | Overdue):
            text = f"sent an answer that cannot be used: {' '.join(text.split())}"
        return self.transport.failure(text, error)

    async def list_tools(self) -> None:
        """Read all pages of the tool list into the listing. Raises StartFailed if too long."""
        instructions = redacted(self._client.instructions or "").strip()
        instructions = limits.cut(instructions, limits.MAX_INSTRUCTION_CHARS)
        capabilities = self._client.server_capabilities
        tools: list[ListedTool] = []
        cursor = None
        size = 0
        ttls_s = []
        # Only a server that declares resources and no tools is not asked for tools.
        while capabilities.tools is not None or capabilities.resources is None:
            page = await self._client.list_tools(cursor=cursor)
            if len(tools) + len(page.tools) > limits.MAX_LISTED_TOOLS:
                raise StartFailed(f"lists more than {limits.MAX_LISTED_TOOLS} tools")
            listed = [listed_tool(tool, instructions) for tool in page.tools]
            size += sum(len(each.name) + each.schema_bytes for each in listed)
            if size > limits.MAX_LIST_BYTES:
                raise StartFailed(f"lists more than {limits.MAX_LIST_BYTES >> 20} MiB of schemas")
            tools += listed
            self._listing.unused |= fields.unused_in(page)
            ttls_s += [page.ttl_ms / 1000] if "ttl_ms" in page.model_fields_set else []
            if not (cursor := page.next_cursor):
                break
        if capabilities.resources is not None and all(
            one.name != READ_RESOURCE.name for one in tools
        ):
            kind = "listed" if await self._lists_resources() else "unlisted"
            tools.append(structs.replace(READ_RESOURCE, instructions=instructions, resources=kind))
        self._listings.put(self._spec.address, tuple(tools), min(ttls_s, default=None))

    async def call(
        self, offered: OfferedTool, arguments: Mapping[str, Any], caller: Caller
    ) -> ToolResult | Form:
        """Make a call, or continue one that waits. Raises CallLost or SessionExpired.

        Returns a Form if the server has a question that the caller cannot answer yet. The call then
        waits.
        """
        spec = offered.server
        key = (caller.scope.turn_id, caller.key)
        waited = self._waiting.pop(key, None)
        if waited is None and caller.continues:
            raise CallLost("was restarted while the call waited for an answer", broken=False)
        call = waited or RunningCall(partial(self._request, offered.listed, arguments))
        self._running.add(call)
        try:
            outcome = await call.wait(caller, spec.timeout_s, spec.max_timeout_s)
        except BaseException as error:
            await call.cancel()
            if not isinstance(error, Exception):
                raise
            return self._refusal(cause_of(error), waited=waited is not None)
        finally:
            self._running.discard(call)
        if isinstance(outcome, Form):
            self._waiting[key] = call
        return outcome

    def forget(self, turn_id: str) -> None:
        """Cancel this turn's calls that wait for an answer, because the turn has not resumed."""
        for key in [key for key in self._waiting if key[0] == turn_id]:
            self._waiting.pop(key).task.cancel()

    def _refusal(self, error: BaseException, *, waited: bool) -> ToolResult:
        """Return a failed result if the error shows that the server did not run the call.

        Otherwise raise SessionExpired if a new session may help, or CallLost. `waited` means that
        the call was continued after a question.
        """
        code = error.code if isinstance(error, MCPError) else None
        state_expired = waited and code == types.INVALID_PARAMS and self._is_stateless
        if isinstance(error, SessionNotFoundError) or state_expired:
            raise SessionExpired from None
        failure = self.failure(error)
        unsupported = code == types.INVALID_REQUEST and str(error).endswith(" not supported")
        if code in _NOT_RUN or isinstance(error, OAuthError):
            fix = f"; an operator must {failure.fix}" if failure.fix and not failure.outage else ""
            return ToolResult(f"The call was not made: the server {failure}{fix}", failed=True)
        if unsupported and self._is_stateless:
            text = f"The call was not made: the server asked for more than crewlet offers: {error}"
            return ToolResult(text, failed=True)
        broken = isinstance(error, TimeoutError | ConnectionClosedError)
        raise CallLost(str(failure), broken=broken) from None

    async def _request(
        self, tool: ListedTool, arguments: Mapping[str, Any], call: RunningCall
    ) -> ToolResult:
        """Call the tool. For crewlet's resource tool, read the resource `uri` or list resources."""
        if not tool.resources:
            given = {tool.renamed.get(name, name): value for name, value in arguments.items()}
            result = await self._client.call_tool(
                tool.name, given, progress_callback=call.on_progress
            )
            self._listing.unused |= fields.unused_in(result)
            return results.result_of(result)
        if uri := arguments.get("uri"):
            return results.resource_of(await self._client.read_resource(str(uri)))
        return results.index_of(*await self._resources(str(arguments.get("cursor") or "") or None))

    async def _lists_resources(self) -> bool:
        """Whether the server really has resources. SDKs declare that capability for every server.

        A server that takes long to list them is assumed to have some.
        """
        if self._has_resources is None:
            self._has_resources = True
            with suppress(TimeoutError):
                async with asyncio.timeout(
                    min(RESOURCES_TIMEOUT_S, self._spec.start_timeout_s / 4)
                ):
                    self._has_resources = bool((await self._resources(None))[0])
        return bool(self._has_resources)

    async def _resources(self, cursor: str | None) -> tuple[list[Any], str]:
        """Return a page of resources and the next cursor. The first page has the templates.

        Many servers answer only one of the two requests, and their tools must still work.
        """
        found: list[Any] = []
        more = ""
        if cursor is None:
            with suppress(MCPError, OAuthError, ValueError):
                found += (await self._client.list_resource_templates()).resource_templates
        with suppress(MCPError, OAuthError, ValueError):
            page = await self._client.list_resources(cursor=cursor)
            found = [*found, *page.resources]
            more = page.next_cursor or ""
        return found, more

    async def _listen(self) -> None:
        """Subscribe to changes of the tool list, and expire the listing at each.

        Since the protocol of 2026-07-28, a server announces a change only to a subscriber.
        """
        tools = self._client.server_capabilities.tools
        while self._is_stateless and tools is not None and tools.list_changed:
            try:
                async with self._client.listen(tools_list_changed=True) as changes:
                    async for _ in changes:
                        self._listing.expire()
            except Exception as error:
                log.debug("tool_subscription_ended", server=self._spec.name, error=repr(error))
            await asyncio.sleep(RELISTEN_S)

    async def _on_message(self, message: object) -> None:
        changes = types.ToolListChangedNotification | types.ResourceListChangedNotification
        if isinstance(message, changes):
            self._has_resources = None
            self._listing.expire()

    async def _on_question(
        self, context: object, params: types.ElicitRequestParams
    ) -> types.ElicitResult | types.ErrorData:
        """Pass a server's question (an elicitation) to its call, and return the reply."""
        # Over stdio, the older protocol does not say which call a question belongs to.
        call = CURRENT.get(None)
        if call is None and len(self._running) == 1 and not self._waiting:
            (call,) = self._running
        try:
            if call is None:
                raise ValueError("a question can be answered only while one call is running")
            schema = getattr(params, "requested_schema", {})
            url = getattr(params, "url", "")
            form = form_of(redacted(params.message), schema, url, repeatable=self._is_stateless)
        except ValueError as error:
            return types.ErrorData(code=types.INVALID_PARAMS, message=str(error))
        reply = await call.ask(form)
        return types.ElicitResult(action=reply.action, content=reply.content)


def cause_of(error: BaseException) -> BaseException:
    """Return the first error of a group, or the error of OAuth that the SSE transport wraps."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return error.__cause__ if isinstance(error.__cause__, OAuthError) else error
