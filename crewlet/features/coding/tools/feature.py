"""What workspaces add to a node: a checkout around each turn, and a model's tools for it."""

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, ExitStack, asynccontextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from msgspec import structs

from crewlet.agents.programs.access import works_in_checkout
from crewlet.agents.prompt import FeatureBriefing
from crewlet.agents.services import agents_of
from crewlet.agents.trust.insiders import from_insiders
from crewlet.agents.turn_workspace import (
    enter_workspace,
    has_workspace,
    open_workspace,
    require_sandbox,
    spec_of,
    with_note,
    workspace_for,
)
from crewlet.company.sections.tool_settings import PRIVATE
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.coding.tools import briefing, offer
from crewlet.features.coding.tools.lazy_setup import LazySetup
from crewlet.features.coding.tools.loss import keep_loss
from crewlet.features.coding.tools.preparation import prepared, try_sandbox
from crewlet.features.coding.tools.shell import Shell
from crewlet.features.coding.tools.spare import SpareSandbox
from crewlet.features.coding.tools.workbench import Workbench
from crewlet.framework.feature import Host, Parts
from crewlet.turns.attempt import Stopped
from crewlet.turns.context import adopted_by, runs_model
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Outcome, Turn, state_of
from crewlet.turns.hooks import Call, TurnHooks

IN_SANDBOX: Final = (
    "Your commands run in a sandbox. If they lack a file outside the checkout or a host, name it "
    "in your answer: an operator can add it to `workspace.read` or `workspace.network`."
)
OUTSIDER: Final = "You can only read it now, because this turn was woken from outside the company."


async def setup(host: Host) -> Parts:
    async def review(call: Call, turn: Turn) -> Outcome | Stopped:
        """Run the turn, and send its answer back to the agent if it has left work unpushed."""
        if not _reports_pushes(turn):
            return await call(turn)
        from crewlet.agents.review import reviewed  # most handlers never need a session
        from crewlet.features.coding.tools.report import review_unpushed

        return await reviewed(call, turn, review_unpushed, host.runs.programs)

    coding = CodingToolSource()
    hooks = TurnHooks(wrap=(review,), enter=(coding.enter, _report)).only_for(has_workspace)
    return Parts(tools=(coding,), briefing=(coding.briefing,), hooks=hooks)


class CodingToolSource:
    """The tool source for the checkouts of `agent` and `program` seats."""

    def __init__(self) -> None:
        self._workbenches: dict[Path, Workbench] = {}
        self._verified_sandboxes: dict[str, WorkspaceSpec] = {}
        """For each seat, the workspace settings with which its sandbox has been seen to start."""

    def enter(self, turn: Turn) -> AbstractAsyncContextManager[object] | None:
        """Return the context that opens the turn's workspace, or None if it needs none.

        If the turn needs a sandbox, `setup` or the coding tools, that is `_open_checkout`. A turn
        that takes over a program which is at work in the checkout only gets that checkout.
        """
        spec = spec_of(turn)
        plain_context = enter_workspace(turn)
        if adopted_by(turn) is not None and _spec_for_tools(turn) is None:
            return plain_context
        prepares = (
            plain_context is not None and spec is not None and (_is_sandboxed(turn) or spec.setup)
        )
        return self._open_checkout(turn) if prepares or _reports_pushes(turn) else plain_context

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        """Return the turn's coding tools.

        A turn that reviews another's work cannot edit or push.
        """
        spec = _spec_for_tools(turn)
        tools = () if spec is None else offer.offered(spec)
        withheld = ("edit", "push") if state_of(turn).reviews else ()
        return [tool for tool in tools if offer.RULES.get(tool.name) not in withheld]

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        spec = _spec_for_tools(turn)
        workspace = open_workspace(turn)
        workbench = None if workspace is None else self._workbenches.get(workspace.path)
        if workbench is None:
            return ToolResult(f"{name} works only in a turn that has a checkout.", failed=True)
        # A new revision of the company may have removed the tool, or may no longer allow it without
        # a sandbox.
        if spec is None or all(tool.name != name for tool in await self.tools(turn)):
            return ToolResult(f"This seat no longer has {name}.", failed=True)
        return await workbench.call(name, arguments, spec)

    async def prepare(self, turn: Turn, name: str) -> None:
        spec = _spec_for_tools(turn)
        workspace = open_workspace(turn)
        workbench = None if workspace is None else self._workbenches.get(workspace.path)
        if spec is not None and workbench is not None:
            await workbench.prepare(turn, name, spec)

    async def needs_approval(self, turn: Turn, name: str) -> bool:
        """Whether this is a push that changes the forge's CI configuration.

        Such a push alone could run a new workflow with the team's secrets.
        """
        spec = _spec_for_tools(turn)
        workspace = open_workspace(turn)
        workbench = None if workspace is None else self._workbenches.get(workspace.path)
        if name != offer.PUSH.name or spec is None or workbench is None:
            return False
        return await workbench.needs_approval(spec)

    async def preview(
        self, turn: Turn, name: str, arguments: Mapping[str, Any]
    ) -> Mapping[str, Any] | ToolResult:
        """Return what the approver of a call is shown: for a push, all that it publishes."""
        spec = _spec_for_tools(turn)
        workspace = open_workspace(turn)
        workbench = None if workspace is None else self._workbenches.get(workspace.path)
        if name != offer.PUSH.name or spec is None or workbench is None:
            return arguments
        return await workbench.preview(arguments, spec)

    async def text(self, turn: Turn) -> str:
        """Return the result of `briefing` as one text."""
        return str(await self.briefing(turn))

    async def briefing(self, turn: Turn) -> FeatureBriefing:
        """Return what a model or an agent program is told about its checkout.

        A program gets no list of files and no AGENTS.md, because it reads those itself.
        """
        from crewlet.agents.calls.session import agent_session  # most handlers never need it

        if (workspace := open_workspace(turn)) is None:
            return FeatureBriefing()
        agents = agents_of(turn)
        spec = _spec_for_tools(turn)
        if _runs_program(turn) and spec is None and not works_in_checkout(turn):
            return FeatureBriefing()
        if spec is None or agents is None or agents.workspaces is None:
            # The turn has no coding tools, as for a program that works in the checkout itself.
            sandbox_notes = [IN_SANDBOX] if _is_sandboxed(turn) else []
            notes = [*sandbox_notes, *workspace.notes.split("\n")]
            return briefing.split_notes(notes, len(sandbox_notes) + workspace.own_notes)
        session = await agent_session(turn)
        if spec.tools == PRIVATE and not session.insiders:
            return FeatureBriefing()
        restriction = ""
        if spec.tools == "insiders" and not session.insiders:
            restriction = OUTSIDER
        has_past = bool(session.log.state.earlier or session.log.state.rounds)
        return await briefing.checkout_briefing(
            agents.workspaces, workspace, restriction, has_past=has_past
        )

    @asynccontextmanager
    async def _open_checkout(self, turn: Turn) -> AsyncIterator[None]:
        """Open the checkout and its sandbox for the turn, and register its tools' `Workbench`."""
        async with workspace_for(turn) as workspace, _cache_for(turn) as cache:
            if _reports_pushes(turn):
                await keep_loss(turn)
            with TemporaryDirectory(prefix="crewlet-turn-", ignore_cleanup_errors=True) as home:
                spare = SpareSandbox()  # starts the next command's sandbox in advance
                folder = workspace.path if workspace else Path(home)
                shell = Shell(turn, folder, Path(home), cache, spare)
                await self._try_sandbox(turn, shell)
                agents = agents_of(turn)
                if workspace is None or agents is None or agents.workspaces is None:
                    yield
                    return
                lazy = None  # it stays None if `setup` runs now, and not at its first need
                if not _needs_setup_at_once(turn):
                    lazy = LazySetup(shell)
                elif note := (await prepared(turn, shell)).note:
                    state_of(turn).workspace = with_note(open_workspace(turn) or workspace, note)
                workbench = Workbench(agents.workspaces, workspace, shell, turn, lazy)
                self._workbenches[workspace.path] = workbench
                try:
                    yield
                finally:
                    del self._workbenches[workspace.path]
                    await spare.close()

    async def _try_sandbox(self, turn: Turn, shell: Shell) -> None:
        """Raise SeatBlocked if the sandbox does not work.

        That is tried by running a command in it. A model's turn skips the trial if the same
        settings have worked on this node before.
        """
        spec = spec_of(turn) or WorkspaceSpec()
        is_known = self._verified_sandboxes.get(turn.seat.handle) == spec
        # With a `wrapper` it is tried each time, because a container engine may stop at any time.
        if is_known and runs_model(turn) and not spec.wrapper:
            require_sandbox(turn)
        elif spec.is_closed:
            await try_sandbox(turn, shell)
            self._verified_sandboxes[turn.seat.handle] = spec


@asynccontextmanager
async def _cache_for(turn: Turn) -> AsyncIterator[Path | None]:
    """Give the open workspace its seat's package cache, and yield the folder.

    An outsider's turn gets none, because it could plant a package there for later turns.
    """
    from crewlet.agents.calls.session import agent_session  # most handlers never need it

    agents = agents_of(turn)
    workspace = open_workspace(turn)
    if workspace is None or agents is None or agents.workspaces is None:
        yield None
        return
    if _reports_pushes(turn):
        insiders = (await agent_session(turn, flush=False)).insiders
    else:
        insiders = from_insiders(turn.events, agents.company())
    cache = None
    with ExitStack() as stack:
        if insiders:
            with suppress(OSError):  # a turn works without it
                cache = stack.enter_context(agents.workspaces.caches.open(turn.seat.handle, "seat"))
        state_of(turn).workspace = structs.replace(workspace, cache=cache)
        yield cache


def _needs_setup_at_once(turn: Turn) -> bool:
    """Whether the workspace's `setup` must run before the turn, and not at its first need.

    It can wait only for a turn with the coding tools, whose commands the node sees. Even then it
    cannot if a tool server runs in the checkout, because that starts before any command.
    """
    from crewlet.agents.tools.folders import wants_checkout  # most seats have no server

    agents = agents_of(turn)
    seat = None if agents is None else agents.company().seat(turn.seat.handle)
    return seat is None or _spec_for_tools(turn) is None or any(map(wants_checkout, seat.tools))


def _spec_for_tools(turn: Turn) -> WorkspaceSpec | None:
    """Return the workspace's settings if the turn gets the coding tools, else None.

    With a repository, the handler `agent` gets them, and a program that is kept out of it.
    """
    agents = agents_of(turn)
    spec = spec_of(turn)
    if agents is None or spec is None or not spec.repo or spec.tools == "none":
        return None
    seat = agents.company().seat(turn.seat.handle)
    handler = None if seat is None else agents.company().handler_of(seat)
    if handler is not None and handler.program:
        return None if works_in_checkout(turn) else spec
    return spec if runs_model(turn) and handler is not None and handler.agent else None


def _runs_program(turn: Turn) -> bool:
    agents = agents_of(turn)
    seat = None if agents is None else agents.company().seat(turn.seat.handle)
    handler = None if agents is None or seat is None else agents.company().handler_of(seat)
    return bool(handler and handler.program)


def _is_sandboxed(turn: Turn) -> bool:
    """Whether the handler itself runs in the sandbox. A Python function runs in the node."""
    agents = agents_of(turn)
    spec = spec_of(turn)
    if agents is None or spec is None or not spec.is_closed:
        return False
    seat = agents.company().seat(turn.seat.handle)
    handler = None if seat is None else agents.company().handler_of(seat)
    return bool(handler and (handler.program or handler.command))


def _reports_pushes(turn: Turn) -> bool:
    """Whether the node reports what the turn has pushed: a model or a program has a checkout.

    A user's own handler is left to say itself what it has done.
    """
    spec = spec_of(turn)
    if spec is None or not spec.repo:
        return False
    return _runs_program(turn) or _spec_for_tools(turn) is not None


def _report(turn: Turn) -> AbstractAsyncContextManager[object] | None:
    """Return the context that reports what the turn has pushed, or None if nothing is reported."""
    if (workspace := open_workspace(turn)) is None or not _reports_pushes(turn):
        return None
    if state_of(turn).reviews:
        return None
    from crewlet.features.coding.tools.report import reporting  # most handlers never need a session

    agents = agents_of(turn)
    spec = spec_of(turn)
    assert agents is not None and agents.workspaces is not None and spec is not None
    return reporting(turn, agents.workspaces, workspace, spec)
