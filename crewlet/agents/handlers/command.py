"""Runs a command as a handler: the turn is JSON on stdin, the exit code is the outcome."""

import asyncio
import errno
import os
import signal
import subprocess
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
import structlog
from msgspec import Struct, structs

from crewlet.agents.handlers.phase_file import PHASE_FILE, PHASES, reporting_phases
from crewlet.agents.handlers.preflight import command_problem, script_index
from crewlet.agents.job import job_of
from crewlet.agents.mcp_server.address import NAME as SOCKET_NAME
from crewlet.agents.mcp_server.address import VARIABLE as MCP_SOCKET
from crewlet.agents.mcp_server.turn_socket import TurnSocket
from crewlet.agents.processes import process
from crewlet.agents.processes.environment import child_environment
from crewlet.agents.processes.owners import owned_by
from crewlet.agents.processes.process import ChildProcess
from crewlet.agents.processes.start_gate import start_error
from crewlet.agents.processes.stderr import LineSplitter
from crewlet.agents.services import agents_of
from crewlet.agents.turn_workspace import open_workspace, sandboxed, spec_of
from crewlet.errors import ConfigError, SeatBlocked
from crewlet.turns.contract.handler import OnOverdue, allowed_s, bound, ignore_overdue, tell_overdue
from crewlet.turns.contract.outcomes import (
    MAX_ANSWER_BYTES,
    OutcomeFile,
    TooLong,
    Unreadable,
    Unusable,
    nak,
    raised,
    reason_of,
    said,
    timed_out,
    written,
)
from crewlet.turns.contract.outcomes import VARIABLE as OUTCOME
from crewlet.turns.contract.turn import Defer, Misconfigured, Outcome, Turn, Unavailable

log = structlog.get_logger()

KILL_GRACE_S: Final = 5.0
"""Seconds after SIGKILL until a process that is stuck in the kernel is reported as overdue."""

OWN_FOLDERS: Final = "commands"
"""The name of the folder, in the data folder, where sandboxed commands without a checkout run."""

LOGGED_TAIL: Final = 30
"""Lines of stderr in the warning about a failed command."""


def checked_program(command: Sequence[str], folder: Path | None) -> None:
    """Raise ConfigError if the command cannot start, and warn of any other problem.

    A program on the PATH or a script argument may be installed later. Until then the seat is held.
    """
    problem = command_problem(command, folder)
    if problem is None:
        return
    if problem.kind == "broken":
        raise ConfigError(f"handler command: {problem.text}")
    event = "handler_program_missing" if problem.kind == "missing" else "handler_command_suspect"
    log.warning(event, program=command[0], problem=problem.text)


def argv(command: Sequence[str], folder: Path | None) -> list[str]:
    """Return the argument list, with a relative program path resolved against `folder`."""
    program = command[0]
    if "/" in program:
        program = str(_resolved(folder, program))
    return [program, *command[1:]]


def environment(
    turn: Turn, inherited: Mapping[str, str], outcome: Path, secrets: Collection[str] = ()
) -> dict[str, str]:
    """Return a command's environment: `inherited` without secrets, plus the turn's variables.

    `secrets` are withheld beside the node's. `outcome` is the path of the outcome file.
    """
    kept = child_environment("all", secrets=secrets, source=inherited)
    kept.pop("TRACEPARENT", None)
    kept[OUTCOME] = str(outcome)
    kept[PHASES] = str(outcome.with_name(PHASE_FILE))
    kept[MCP_SOCKET] = str(outcome.with_name(SOCKET_NAME))
    if turn.desk is not None and turn.desk.data is not None:
        kept["CREWLET_DATA"] = str(turn.desk.data.absolute())
    return kept | turn_variables(turn)


def turn_variables(turn: Turn) -> dict[str, str]:
    """The variables that name the turn to each of its processes."""
    return job_of(turn).variables


def _resolved(folder: Path | None, program: str) -> Path:
    return ((folder or Path.cwd()) / program).absolute()


class Launch(Struct, frozen=True, kw_only=True):
    """One process of a turn. `max_stdout` is how many bytes of its output are kept."""

    argv: Sequence[str]
    variables: Mapping[str, str]
    folder: Path
    stdin: bytes
    max_stdout: int = MAX_ANSWER_BYTES


class Command:
    """Starts and supervises the processes of one command, each in a group that ends with the call.

    A missing program, interpreter or script is Misconfigured. A timeout, a cancellation or an
    operator's stop sends the group SIGTERM, then SIGKILL.
    """

    def __init__(self, words: Sequence[str], folder: Path | None, on_overdue: OnOverdue) -> None:
        self.words = tuple(words)
        # Absolute, because a Python handler may change the process's working directory.
        self.folder = (folder or Path()).absolute()
        self._on_overdue = on_overdue

    async def run(
        self, turn: Turn, launch: Launch, timeout_s: float, stop: asyncio.Future[None] | None = None
    ) -> ChildProcess | Outcome:
        """Return the process after its exit, or the outcome if it did not start or timed out.

        `stop` takes the place of the turn's own request to stop.
        """
        lines = LineSplitter(lambda line: _log(turn, "handler_stderr", line=line))
        try:
            child = ChildProcess(launch.max_stdout, lines)
            await child.start(launch.argv, launch.variables, launch.folder)
        except (OSError, ValueError, TypeError, subprocess.SubprocessError) as error:
            return self.not_started(error)
        try:
            child.write(launch.stdin)
            with owned_by(turn.turn_id, child.pid):
                ended = await self._supervise(turn, child, timeout_s, stop)
            failed = start_error(launch.argv[0], child.exit_code, lines.last)
            return ended if failed is None else self.not_started(failed)
        except asyncio.CancelledError:
            await self._end_cancelled(turn, child)
            raise
        finally:
            child.close()
            if child.stderr.dropped:
                _log(turn, "handler_stderr_cut", lines=child.stderr.dropped)

    def not_started(self, error: Exception) -> Outcome:
        """Return the outcome for a command that could not start.

        Only an error that the turn's content caused uses up an attempt.
        """
        reason = reason_of(f"cannot start {self.words[0]}: {raised(error).reason}")
        if misconfiguration := self.misconfigured():
            return misconfiguration
        if not isinstance(error, OSError):
            return nak(reason)
        if error.errno in (errno.EAGAIN, errno.ENOMEM, errno.EMFILE, errno.ENFILE, errno.ENOSPC):
            return Unavailable(reason)
        return Misconfigured(reason, "check that the program runs here and that TMPDIR is writable")

    def misconfigured(self) -> Misconfigured | None:
        """Return the outcome if the program, its interpreter or its script is missing."""
        problem = command_problem(self.words, self.folder)
        if problem is None or problem.kind == "suspect":
            return None
        cause, fix = map(reason_of, problem.cause_and_fix)
        return Misconfigured(cause, fix)

    async def _supervise(
        self, turn: Turn, child: ChildProcess, timeout_s: float, stop: asyncio.Future[None] | None
    ) -> ChildProcess | Outcome:
        stop = stop or asyncio.ensure_future(turn.stopping())
        try:
            exited = await child.exited(bound(timeout_s), stop)
        finally:
            stop.cancel()
        if not exited:
            await self._end(turn, child)
        await child.finish()
        if not exited:
            turn.checkpoint()  # raises if an operator's stop ended it
            return timed_out(timeout_s)
        if child.stdout_cut:
            _log(turn, "handler_answer_cut", most=len(child.stdout))
        if child.left_behind:
            fix = "start a job that must outlive the turn with setsid"
            _warn(turn, "handler_children_killed", count=child.left_behind, fix=fix)
        return child

    async def _end(self, turn: Turn, child: ChildProcess) -> None:
        """Send SIGTERM, then SIGKILL, then wait without a limit. The seat stays busy."""
        child.kill(signal.SIGTERM)
        if await child.exited(process.TERM_GRACE_S):
            return
        child.kill(signal.SIGKILL)
        if not await child.exited(KILL_GRACE_S):
            tell_overdue(self._on_overdue, turn, "the killed process does not end")
            await child.exited(None)

    async def _end_cancelled(self, turn: Turn, child: ChildProcess) -> None:
        _log(turn, "handler_command_cancelled")
        with suppress(asyncio.CancelledError):  # second cancel: the caller kills it at once
            await self._end(turn, child)


class CommandHandler:
    """Runs one process per turn.

    Exit 0 is Ack with stdout as the answer, unless the command wrote an outcome to the file
    CREWLET_OUTCOME. Exit 75 is Defer, 69 Unavailable and any other Nak, with the error from
    stderr as the reason.
    """

    def __init__(
        self,
        command: Sequence[str],
        timeout_s: float,
        on_overdue: OnOverdue = ignore_overdue,
        folder: Path | None = None,
        secrets: Collection[str] = (),
    ) -> None:
        self._command = Command(command, folder, on_overdue)
        self._timeout_s = timeout_s
        self._secrets = frozenset(secrets)

    async def __call__(self, turn: Turn) -> Outcome:
        try:
            file = OutcomeFile()
        except OSError as error:
            return self._command.not_started(error)
        try:
            async with reporting_phases(turn, file):
                return await self._serve(turn, file)
        finally:
            file.close()

    async def _serve(self, turn: Turn, file: OutcomeFile) -> Outcome:
        """Run the command with the socket for `crewlet mcp`."""
        try:
            socket = TurnSocket(turn, file.path.parent)
        except OSError as error:
            return self._command.not_started(error)
        try:
            outcome = await self._run(turn, file, await socket.with_results())
        finally:
            await socket.listener.close()
        return socket.outcome() or outcome

    async def _run(self, turn: Turn, file: OutcomeFile, shown: Turn) -> Outcome:
        """Run the command and return its outcome. `shown` is the turn as its stdin gets it."""
        command = self._command
        try:
            launch = Launch(
                argv=argv(command.words, command.folder),
                variables=environment(turn, os.environ, file.path, self._secrets),
                folder=command.folder,
                stdin=msgspec.json.encode(shown),
            )
        except (ValueError, TypeError) as error:
            return command.not_started(error)
        try:
            launch = _in_workspace(turn, launch, file.path.parent)
        except OSError as error:
            return command.not_started(error)
        child = await self._run_watched(turn, launch, file.path.parent)
        if not isinstance(child, ChildProcess):
            return child
        if child.exit_code in (0, process.EX_TEMPFAIL, process.EX_UNAVAILABLE):
            return _outcome(child, file)
        if misconfiguration := command.misconfigured():  # such as `python` with a missing script
            return misconfiguration
        if len(tail := list(child.stderr.tail)[-LOGGED_TAIL:]) > 1:
            _warn(turn, "handler_failed", exit_code=child.exit_code, exception="\n".join(tail))
        if denials := _sandbox_denials(turn, "\n".join(tail)):
            return nak(f"{exit_reason(child)}; {denials}")
        return _outcome(child, file)

    async def _run_watched(
        self, turn: Turn, launch: Launch, temp_dir: Path
    ) -> ChildProcess | Outcome:
        """Run the process. In a workspace, it is ended if it fills the disk."""
        timeout_s = allowed_s(turn, self._timeout_s)
        if (workspace := open_workspace(turn)) is None:
            return await self._command.run(turn, launch, timeout_s)
        from crewlet.agents.stops.runaway import watched  # most have no workspace

        async with watched(job_of(turn), temp_dir, workspace.cache, ends_turn=True) as watchdog:
            child = await self._command.run(turn, launch, timeout_s, watchdog.stop)
        return nak(watchdog.note) if watchdog.note else child


def _in_workspace(turn: Turn, launch: Launch, temp_dir: Path) -> Launch:
    """Move a command into the turn's workspace and sandbox, if it has them.

    Its script still comes from the company's folder, never from the repository. `temp_dir` is the
    turn's temporary folder, which has the outcome file.
    """
    workspace = open_workspace(turn)
    spec = spec_of(turn)
    # `is_closed`: the seat's commands run in a sandbox, even without a checkout.
    if workspace is None and (spec is None or not spec.is_closed):
        return launch
    words = list(launch.argv)
    if at := script_index(words, launch.folder):
        words[at] = str(launch.folder / words[at])
    files = [Path(word) for word in (words[0], words[at]) if word.startswith("/")]
    variables = {**launch.variables, **(workspace.env if workspace else {})}
    folder = workspace.path if workspace else _own_folder(turn) or temp_dir
    writable = [temp_dir, folder]
    if spec is not None and spec.is_closed:
        from crewlet.agents.workspaces.sandbox.own_home import (
            with_own_home,  # most have no workspace
        )

        cache = workspace.cache if workspace else None
        variables = with_own_home(variables, spec, temp_dir, cache)
        writable += filter(None, [cache])
    words = sandboxed(
        words, turn=turn, writable=writable, readable=files, variables=variables, folder=folder
    )
    return structs.replace(launch, argv=words, variables=variables, folder=folder)


def _own_folder(turn: Turn) -> Path | None:
    """Return the working folder of a sandboxed command without a checkout; None without a node.

    It cannot run in the company's folder, because the sandbox hides that.
    """
    if (agents := agents_of(turn)) is None or agents.data is None:
        return None
    folder = agents.data.resolve() / OWN_FOLDERS / turn.seat.handle
    try:
        folder.parent.mkdir(mode=0o700, exist_ok=True)
        folder.mkdir(exist_ok=True)
    except OSError as error:
        fix = f"check the disk and the folder {folder}"
        raise SeatBlocked(f"cannot make the command's folder ({error})", fix=fix) from None
    return folder


def _sandbox_denials(turn: Turn, stderr: str) -> str:
    """Say what the sandbox has denied the command, and which key allows it. May be ''."""
    if (job := job_of(turn)).gateway is None:
        return ""
    from crewlet.agents.gateway.closed_doors import explained  # it imports httpx2
    from crewlet.agents.gateway.turn_gateway import fix_of_last_refusal

    # After a refused push, git prints the key to change, but not in the last line of its output.
    return explained(job, stderr).replace("\n", "; ") or fix_of_last_refusal(turn)


def exit_reason(child: ChildProcess) -> str:
    """Describe a failed process by its exit code or signal and the error on its stderr."""
    return ended_how(child.exit_code, child.stderr)


def ended_how(code: int | None, stderr: LineSplitter) -> str:
    last = stderr.summary()
    ended = _signal_name(-code) if code is not None and code < 0 else f"exit {code}"
    return f"{ended}: {last}" if last else ended


def _outcome(child: ChildProcess, file: OutcomeFile) -> Outcome:
    if child.exit_code == 0:
        return _stated_outcome(
            file, child.stdout.decode("utf-8", "replace").strip(), child.stdout_cut
        )
    reason = exit_reason(child)
    match child.exit_code:
        case process.EX_TEMPFAIL:
            return Defer(reason=reason_of(reason))
        case process.EX_UNAVAILABLE:
            return Unavailable(reason=reason_of(reason))
    return nak(reason)


def _stated_outcome(file: OutcomeFile, stdout: str, is_cut: bool) -> Outcome:
    """After exit 0, return the outcome in the file, or else an Ack with the printed text."""
    try:
        data = file.read()
    except TooLong as error:
        return Unusable(f"the outcome that the command wrote cannot be read: {error}")
    except Unreadable as error:
        return nak(f"the outcome that the command wrote cannot be read: {error}")
    return said(stdout, is_cut=is_cut) if data is None else written(data, stdout, is_cut=is_cut)


def _signal_name(number: int) -> str:
    try:
        return f"killed by {signal.Signals(number).name}"
    except ValueError:
        return f"killed by signal {number}"


def _log(turn: Turn, event: str, **fields: object) -> None:
    log.info(event, turn_id=turn.turn_id, seat=turn.seat.handle, **fields)


def _warn(turn: Turn, event: str, **fields: object) -> None:
    log.warning(event, turn_id=turn.turn_id, seat=turn.seat.handle, **fields)
