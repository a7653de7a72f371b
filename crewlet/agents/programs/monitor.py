"""Serves a running agent program, such as Claude Code, and follows its output until it ends.

The node serves the program's gateway and tools. A later node can take over a program that has
outlived the node that started it.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Any, Final

import structlog
from msgspec import structs

from actors.fleet.lease import Fenced
from actors.tasks import Tasks
from crewlet.agents.builtin_tools import A2A_ASK
from crewlet.agents.calls.session import AgentSession
from crewlet.agents.conversation.memory.history import Metadata, user_message
from crewlet.agents.conversation.rows import Output
from crewlet.agents.gateway.closed_doors import note_missing_paths
from crewlet.agents.gateway.exchange import Exchange
from crewlet.agents.gateway.meter import Meter
from crewlet.agents.gateway.model import ModelRoute
from crewlet.agents.gateway.server import Gateway
from crewlet.agents.gateway.tunnel import Tunnels
from crewlet.agents.gateway.turn_gateway import refusals_of, serve_git
from crewlet.agents.job import job_of
from crewlet.agents.mcp_server.address import NAME as MCP_SOCKET
from crewlet.agents.mcp_server.listener import McpSocket
from crewlet.agents.mcp_server.turn_tools import TurnTools
from crewlet.agents.processes.owners import owned_by
from crewlet.agents.processes.stderr import LineSplitter
from crewlet.agents.programs import prompt, runner
from crewlet.agents.programs.access import checkout_for_program
from crewlet.agents.programs.output import Follower, call_rows
from crewlet.agents.programs.preset import Preset
from crewlet.agents.programs.run_folder import RunnerConnection
from crewlet.agents.programs.start import Start
from crewlet.agents.programs.turn_run import Left, TurnRun
from crewlet.agents.turn_workspace import spec_of
from crewlet.agents.workspaces.tree import remove_tree
from crewlet.company.hosts import Hosts
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.errors import StoreUnavailable
from crewlet.turns.context import node_context
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn, state_of

EXIT_S: Final = 10.0
"""A program whose request was refused gets this time to save its session and end by itself."""

FINISH_S: Final = 10.0
"""How long a stopping node waits for running requests. Each one that it cuts is paid twice."""

NO_LOG: Final = "the conversation log is unavailable"

log = structlog.get_logger(__name__)


class ProgramMonitor:
    """Monitors one start of a program.

    It is also the program's `ServedTools`. It passes each call to the turn's tools, writes it into
    the transcript, and adds people's unread notes to the result.
    """

    def __init__(
        self,
        turn: Turn,
        run: TurnRun,
        start: Start,
        preset: Preset,
        session: AgentSession,
        tools: TurnTools,
        meter: Meter,
    ) -> None:
        self.start = start
        self.gateway = Gateway(run.folder.door, self._admit, start.port, start.secret)
        self.git_variables: Mapping[str, str] | None = None
        self._turn = turn
        self._run = run
        self._preset = preset
        self._log = session.log
        self._tools = tools
        self._meter = meter
        self._has_served_call = False
        # How many model requests the program had made when its hook last ran, after a tool.
        self._requests_at_hook: int | None = None
        rows = session.log if run.shows_entries else None
        stderr = LineSplitter(self._log_stderr)
        self.output = Follower(
            run.folder.path,
            start.id,
            preset,
            rows,
            stderr,
            run.progressed,
            self._use_tool,
            self._note_missing_paths,
        )
        self.refusals = refusals_of(turn)

    def _note_missing_paths(self, result: str) -> None:
        """In a sandbox without a network, note the paths that a tool's result says are missing."""
        if self.start.offline:
            note_missing_paths(job_of(self._turn), self.refusals, result)

    def _use_tool(self, call: str, tool: str) -> None:
        if (context := node_context(self._turn)) is not None:
            context.use_tool(call, tool)

    @property
    def has_called(self) -> bool:
        """Whether the model has called a tool, the program's or the seat's."""
        return self._has_served_call or self.output.has_call

    @property
    def has_unsent_result(self) -> bool:
        """Whether one of the program's own tools has ended, and no model request has followed."""
        return self._requests_at_hook == state_of(self._turn).program_requests

    def save(self, **fields: object) -> None:
        """Change fields of `start`, and store it for a later node. Raises OSError."""
        self.start = structs.replace(self.start, **fields)
        self._run.folder.save(self.start)

    def recall(self) -> None:
        """Take over what the program did under an earlier node."""
        self._tools.recall(self.start.parked, asked_colleague=bool(self.start.asked))
        if (context := node_context(self._turn)) is not None:
            for handle in self.start.asked:
                context.count_ask(handle)

    @asynccontextmanager
    async def serving(self, model: ModelRoute | None) -> AsyncIterator[None]:
        """Serve the program's gateway and MCP socket during the block. Raises OSError.

        Afterwards no request is under way, and the meter has counted them all.
        """
        from crewlet.agents.mcp_server.http_route import McpRoute  # after `load_protocol`

        gateway = self.gateway
        turn = self._turn
        folder = self._run.folder
        spec = spec_of(turn) or WorkspaceSpec()
        workspace = checkout_for_program(turn)
        for socket in (folder.path / runner.NODE, folder.door / MCP_SOCKET):
            remove_tree(socket)
        async with AsyncExitStack() as stack:
            if model is not None:
                gateway.routes["model"] = model
                stack.push_async_callback(model.aclose)
            gateway.routes["mcp"] = mcp = McpRoute(self)
            stack.push_async_callback(mcp.calls.stop)
            gateway.routes["notes"] = self._serve_notes
            if workspace and ("CREWLET_GIT_TOKEN" in workspace.env or spec.pushes is not None):
                self.git_variables = serve_git(gateway, turn, spec, self._record_push)
            if self.start.offline:
                gateway.proxy = Tunnels(Hosts(spec.hosts), self.refusals)
            stack.push_async_callback(McpSocket(folder.door, lambda: self).close)
            await stack.enter_async_context(gateway.listening(folder.path / runner.NODE))
            yield

    async def follow(self, stop: asyncio.Future[None] | None = None) -> bool:
        """Wait for the program's end. Returns False if its runner had ended already.

        The program is stopped when `stop` is done or, without it, when the turn is asked to stop.
        Raises Left if this node leaves the run.
        """
        run = self._run
        async with run.folder.attached() as attached:
            if attached is None:
                return False
            try:
                with owned_by(self._turn.turn_id, attached.pid):
                    await self._wait(attached, stop)
            except asyncio.CancelledError:
                if not run.is_detached:
                    await run.folder.stop()
                raise
            finally:
                run.progressed(is_over=True)
        return True

    async def _wait(self, attached: RunnerConnection, stop: asyncio.Future[None] | None) -> None:
        """Copy the program's output until it ends. Raises Left if this node leaves the run first.

        Meanwhile, stop the program if that is asked for, or if it outlasts a budget's refusal.
        """
        run = self._run
        tasks = Tasks()
        run.progressed()
        following = tasks.start(self._copy_output(attached))
        tasks.start(self._register_then_leave(attached))
        for cause in (lambda: stop or self._turn.stopping(), self._exit_deadline):
            tasks.start(_stop_after(cause, attached))
        ends: list[asyncio.Future[Any]] = [following, run.leaving]
        try:
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            if following.done() and not run.leaving.done():
                return following.result()
            if run.is_node_stopping:
                await self.gateway.finish(FINISH_S)
            raise Left(run.leaving.result())
        finally:
            await tasks.stop()

    async def _register_then_leave(self, attached: RunnerConnection) -> None:
        """Record that this node monitors the run, and leave the run when the node stops."""
        await self._run.note(pid=attached.pid, awaited_until=None)
        await self._run.leave_at_stop()

    async def _copy_output(self, attached: RunnerConnection) -> None:
        await self._write_transcript()
        while await attached.news():
            await self._write_transcript()

    async def _write_transcript(self, *rows: Output) -> None:
        """Write the program's output so far into the transcript, and then these rows."""
        try:
            await self.output.catch_up(*rows)
        except Fenced, StoreUnavailable:
            await self._run.hand_over(NO_LOG)

    async def _exit_deadline(self) -> None:
        """Return once the program has had EXIT_S to exit after a budget has refused its request."""
        await asyncio.shield(self._meter.stopped)
        await asyncio.sleep(EXIT_S)

    def _log_stderr(self, line: str) -> None:
        turn = self._turn
        log.info("handler_stderr", turn_id=turn.turn_id, seat=turn.seat.handle, line=line)

    # -- requests of the program -------------------------------------------------------

    async def _admit(self) -> None:
        """Check before each request that the node has the seat and the turn may still act."""
        await self._run.fence()
        await self._run.refuse_if_stopped()
        self._run.progressed()

    async def _record_push(self, results: Mapping[str, str]) -> None:
        """Show a git push and its result in the transcript, like a tool call."""
        lines = (f"{ref}: {why or 'pushed'}" for ref, why in results.items())
        arguments = json.dumps({"refs": list(results)})
        rows = call_rows("push", arguments, "\n".join(lines), failed=any(results.values()))
        await self._write_transcript(*rows)

    async def _serve_notes(self, exchange: Exchange) -> None:
        """Answer the program's hook, which runs after each of its own tools."""
        self._requests_at_hook = state_of(self._turn).program_requests
        event = self._preset.hook_event
        text = await self.take_notes()
        added = {"hookSpecificOutput": {"hookEventName": event, "additionalContext": text}}
        await exchange.answer(200, json.dumps(added if text else {}).encode(), b"application/json")

    async def take_notes(self) -> str:
        """Return the unread notes of people as one text, or '', and add them to the log."""
        text = prompt.notes_text(self._turn.notes(self._meter.phase.name, len(self._meter.rounds)))
        if text:
            try:
                await self.output.catch_up()  # so that the transcript keeps its order
                await self._log.append(user_message(text, Metadata(kind="note")))
            except Fenced, StoreUnavailable:
                await self._run.hand_over(NO_LOG)
        return text

    async def tools(self) -> Sequence[Tool]:
        try:
            return await self._tools.tools()
        except Fenced, StoreUnavailable:
            await self._run.hand_over(NO_LOG)

    async def call(self, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        """Make a call of a seat's tool, record it, and add unread notes to its result."""
        self._has_served_call = True
        await self._write_transcript()
        written = len(self._log.state.writes)
        result = await self._tools.call(name, arguments)
        if self._log.failure is not None:
            await self._run.hand_over(NO_LOG)
        asked = (str(arguments.get("handle")),) if name == A2A_ASK and not result.failed else ()
        if asked or self._tools.parked != self.start.parked:
            with suppress(OSError):
                self.save(parked=self._tools.parked, asked=self.start.asked + asked)
        # A call that changes something is in the log already. Only the others are added here.
        if len(self._log.state.writes) == written:
            text = json.dumps(arguments, ensure_ascii=False)
            await self._write_transcript(*call_rows(name, text, result.text, failed=result.failed))
        notice = "\n".join(filter(None, (result.notice, await self.take_notes())))
        return structs.replace(result, notice=notice)


async def _stop_after(cause: Callable[[], Awaitable[None]], attached: RunnerConnection) -> None:
    await cause()
    attached.stop()
