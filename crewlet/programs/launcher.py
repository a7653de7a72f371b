"""Starts an agent program within the turn's budgets, and reports what the run cost."""

from __future__ import annotations

import os
import shutil
import sys
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from msgspec import Struct, structs

from crewlet.agents.phases import Phase
from crewlet.company.program import ProgramSpec
from crewlet.events.phases import Round
from crewlet.handlers.command import Command, Launch, argv, exit_reason, turn_variables
from crewlet.handlers.handler import allowed_s
from crewlet.handlers.outcomes import TimedOut, timed_out
from crewlet.handlers.process import ChildProcess
from crewlet.mcp_server.address import VARIABLE as MCP_SOCKET
from crewlet.models.prices import priced
from crewlet.programs.preset import Job, Preset, Report
from crewlet.programs.sessions import ProgramSession
from crewlet.turn import Outcome, Turn
from crewlet.turns.context import agents_of, budgets_for
from crewlet.workspaces import Workspace, sandboxed

MAX_STDOUT_BYTES: Final = 64 * 1024 * 1024
"""Codex prints the output of every command before its answer."""

MCP_ARGV: Final = (sys.executable, "-P", "-m", "crewlet", "mcp")
"""With `-P`, no file of the workspace can replace a module."""


class Places(Struct, frozen=True):
    """The program's home folder, the turn's MCP socket and the conversation's worktree."""

    home: Path
    socket: Path
    workspace: Workspace | None


class NoResult(Struct, frozen=True):
    """The program ended without printing a result."""

    reason: str


class Reported(Struct, frozen=True):
    """The program's result, and its session afterwards."""

    report: Report
    session: ProgramSession


class Launcher:
    """Runs the program of one turn. All its runs share the turn's time limit."""

    def __init__(
        self,
        turn: Turn,
        spec: ProgramSpec,
        preset: Preset,
        command: Command,
        places: Places,
        variables: Mapping[str, str],
        timeout_s: float,
    ) -> None:
        self.spec = spec
        self.preset = preset
        self.places = places
        self._turn = turn
        self._command = command
        self._variables = variables
        self._timeout_s = allowed_s(turn, timeout_s)
        self._began = time.monotonic()

    async def run(
        self, text: str, session: ProgramSession, phase: Phase, *, resume: bool
    ) -> Reported | NoResult | Outcome:
        """Run the program once. Raises BudgetExhausted before it starts.

        A run that is killed reports nothing, so it is charged its whole reservation.
        """
        spec, budgets, reservation = self.spec, budgets_for(self._turn), None
        if budgets is not None:
            reservation = await budgets.reserve(
                self._turn,
                tokens=spec.reserve_tokens,
                usd=spec.max_cost_usd,
                model=spec.model or spec.name,
                at_most=True,
            )
        spent: Round | None = Round()
        try:
            max_cost_usd = reservation.usd if reservation else spec.max_cost_usd
            try:
                launch = self._launch(text, session.id, max_cost_usd, resume=resume)
            except OSError as error:
                return self._command.not_started(error)
            spent, began = None, time.monotonic()
            child = await self._command.run(self._turn, launch, self._left_s())
            if isinstance(child, TimedOut):
                return timed_out(self._timeout_s)
            if not isinstance(child, ChildProcess):
                spent = Round()
                return child
            stdout = child.stdout.decode("utf-8", "replace")
            if (report := self.preset.report(stdout, "\n".join(child.stderr.tail))) is None:
                spent = None if (child.exit_code or 0) < 0 else Round()
                return NoResult(f"{spec.name} printed no result; {exit_reason(child)}")
            spent = await self._round(session.own_share(report, self.preset), began)
            phase.append_round(spent, charged=True)
            report = structs.replace(report, limited_by_budget=max_cost_usd < spec.max_cost_usd)
            return Reported(report, session.after(report))
        finally:
            if budgets is not None and reservation is not None:
                tokens = reservation.tokens if spent is None else spent.tokens
                usd = None if spent is None else spent.cost_usd if spent.tokens else 0.0
                await budgets.settle(reservation, tokens=tokens, usd=usd)

    def _left_s(self) -> float:
        left_s = self._timeout_s - (time.monotonic() - self._began)
        return max(0.01, left_s) if self._timeout_s else 0.0

    async def _round(self, report: Report, began: float) -> Round:
        made = Round(
            model=(report.model or self.spec.model or self.spec.name)[:200],
            input_tokens=report.usage.input_tokens,
            output_tokens=report.usage.output_tokens,
            cached_tokens=min(report.usage.cached_tokens, report.usage.input_tokens),
            cost_usd=report.cost_usd,
            ms=(time.monotonic() - began) * 1000,
            stop_reason="error" if report.error else "stop",
        )
        agents = agents_of(self._turn)
        models = {} if agents is None else agents.company().models
        return await priced(made, models)

    def _launch(self, text: str, session_id: str, max_cost_usd: float, *, resume: bool) -> Launch:
        """Write the program's settings and return how to start it. Raises OSError."""
        home, workspace = self.places.home, self.places.workspace
        bare = argv(self._command.words, self._command.folder)
        confined = sandboxed(
            bare,
            turn=self._turn,
            writable=[home, self.places.socket.parent],
            readable=list(_installations(bare[0])),
        )
        job = Job(
            spec=self.spec,
            home=home,
            session_id=session_id,
            resume=resume,
            mcp_argv=MCP_ARGV,
            mcp_variables={MCP_SOCKET: str(self.places.socket), **_python_path()},
            access="none" if workspace is None else "edit" if confined == bare else "shell",
            max_cost_usd=max_cost_usd,
        )
        invocation = self.preset.invocation(job)
        for name, content in invocation.files.items():
            _replace(home / name, content)
        folder = home / "work" if workspace is None else workspace.path
        folder.mkdir(exist_ok=True)
        return Launch(
            argv=[*confined, *invocation.args],
            variables={
                **self._variables,
                **(workspace.env if workspace else {}),
                **invocation.variables,
                **turn_variables(self._turn),
                MCP_SOCKET: str(self.places.socket),
                "HOME": str(home),
            },
            folder=folder,
            stdin=text.encode("utf-8", "replace"),
            max_stdout=MAX_STDOUT_BYTES,
        )


def _replace(path: Path, text: str) -> None:
    """Write a file in the home folder. The program may have left links there: follow none."""
    if path.parent.is_symlink():
        path.parent.unlink()
    path.parent.mkdir(exist_ok=True)
    path.unlink(missing_ok=True)
    with path.open("x", encoding="utf-8") as file:
        file.write(text)


def _python_path() -> dict[str, str]:
    """Let `crewlet mcp` find this package, also if the node found it by PYTHONPATH."""
    return {"PYTHONPATH": str(Path(__file__).parents[2])}


def _installations(program: str) -> Iterator[Path]:
    """The program's files, which a sandbox would hide if they are below /tmp."""
    found = Path(shutil.which(program) or program).absolute()
    for path in (found, Path(os.path.realpath(found))):
        modules = [folder for folder in path.parents if folder.name == "node_modules"]
        yield modules[-1] if modules else path
