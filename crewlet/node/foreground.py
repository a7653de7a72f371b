"""`crewlet up`: runs a node in the foreground and turns signals and errors into an exit code.

The first stop signal drains the node, and the second exits at once. That loses nothing: only
finished turns are acknowledged, and the next start reclaims what was in flight.
"""

from __future__ import annotations

import asyncio
import os
import secrets
import shlex
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec
import structlog

from actors import failpoints
from actors.ports import BrokerError
from crewlet import logs
from crewlet.company import Company, NodeSettings, load_company
from crewlet.company.load import CompanyFile
from crewlet.demo import webhooks
from crewlet.errors import CrewletError, NodeRefused
from crewlet.events import Event, types
from crewlet.node.child_processes import end_children, reap_orphans
from crewlet.node.garbage import collected_seldom
from crewlet.node.node import Node
from crewlet.node.safe_output import safe_output
from crewlet.node.start_files import check_code, company_file, node_settings
from crewlet.sources import vendors
from crewlet.wording import counted

OK: Final = 0
FAILED: Final = 1
USAGE: Final = 2
REFUSED: Final = 3

SECRET: Final = "CREWLET_GITHUB_SECRET"  # noqa: S105 - the variable's name
DEMO: Final = Path(__file__).parent.parent / "demo" / "company.yaml"

USUAL: Final = Path(".crewlet")
"""The default data folder, where commands look for a node."""

REFUSAL_S: Final = 10.0
"""How long to wait for a start that lost its node id to raise its own error."""

LEFT_OVER_S: Final = 1.0
"""How long tasks that outlive the node get to handle their cancellation before the process
exits."""

log = structlog.get_logger(__name__)


@safe_output()
def run_foreground(
    company: Path | None,
    node_file: Path | None,
    data: Path,
    port: int | None,
    quiet: bool,
    *,
    apply: bool = False,
) -> int:
    """Run a node until it is asked to stop, and return the exit code.

    0: stopped as asked, 1: failed, 2: invalid file, 3: refused. If a handler that cannot be stopped
    is still running, this flushes the output and exits the process instead of returning."""
    try:
        if os.environ.get("CREWLET_MUTANT"):
            raise NodeRefused("CREWLET_MUTANT is set: planted faults are for test runs; unset it")
        _arm_failpoints()
        settings = _settings(node_file, port)
        logs.configure(debug=settings.debug)
        file = company_file(company) if company else None
        loaded, secret = (file.accepted(), "") if file else _demo()
    except CrewletError as error:
        return _refused(error)
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    try:
        folder = company.parent if company else None
        node = Node(loaded, settings=settings, data=data, folder=folder, watchdog=True, apply=apply)
        code = loop.run_until_complete(_serve_with_gc_policy(node, file, data, quiet, secret))
    except (CrewletError, BrokerError) as error:
        code = _refused(error)
    _close_loop(loop, code)
    return code


def _refused(error: Exception) -> int:
    print(f"crewlet: {error}", file=sys.stderr)
    if not isinstance(error, CrewletError):
        return FAILED
    return {"config": USAGE, "node_refused": REFUSED, "broker_refused": REFUSED}.get(
        error.code, FAILED
    )


def _arm_failpoints() -> None:
    """Arm the failpoints of the environment; refused outside a test run."""
    text = os.environ.get(failpoints.VARIABLE, "")
    if text and not os.environ.get(failpoints.ALLOWED):
        raise NodeRefused(f"{failpoints.VARIABLE} is set: failpoints are for test runs; unset it")
    try:
        failpoints.arm(text)
    except ValueError as error:
        raise NodeRefused(f"{failpoints.VARIABLE}: {error}") from None


def _settings(path: Path | None, port: int | None) -> NodeSettings:
    settings = node_settings(path)
    if port is None:
        return settings
    api = msgspec.structs.replace(settings.api, port=port)
    return msgspec.structs.replace(settings, api=api)


def _demo() -> tuple[Company, str]:
    """Return the demo company and the secret generated for it (empty if none was generated)."""
    generated = "" if os.environ.get(SECRET) else secrets.token_hex(16)
    env = {**os.environ, SECRET: generated} if generated else dict(os.environ)
    return load_company(DEMO, env=env), generated


async def _serve_with_gc_policy(
    node: Node, file: CompanyFile | None, data: Path, quiet: bool, secret: str
) -> int:
    async with collected_seldom():
        return await _serve(node, file, data, quiet, secret)


async def _start(node: Node, file: CompanyFile | None) -> None:
    if file is not None:
        check_code(file)  # here, because a module may use the running loop when it is imported
    await node.start()


async def _serve(node: Node, file: CompanyFile | None, data: Path, quiet: bool, secret: str) -> int:
    stop = _StopSignals(node)
    stop.install()
    starting = asyncio.ensure_future(_start(node, file))
    stopping = asyncio.ensure_future(node.stopping.wait())
    await asyncio.wait((starting, stopping), return_when=asyncio.FIRST_COMPLETED)
    if node.lost:  # another process has its id: the start raises that error
        await asyncio.wait((starting,), timeout=REFUSAL_S)
    if not starting.done():  # stopped during the start: cancelling undoes it
        starting.cancel()
        await asyncio.gather(starting, return_exceptions=True)
        return REFUSED if node.lost else OK
    starting.result()
    reap_orphans()
    console = _Console(quiet)
    if node.reconcile.notice:
        console.warn(node.reconcile.notice)
    console.banner(node, data, secret)
    for change in node.reconcile.changes:
        console.line(change)
    if node.reconcile.orphans:
        console.warn(node.reconcile.orphans)
    node.queue.add_listener(console.event)
    demo = None
    if file is None and not quiet and (key := node.edge.secret("github")):
        demo = asyncio.ensure_future(webhooks.post_all(node.url, key))
    await stopping
    if demo is not None:
        demo.cancel()
    return await _stop(node, console)


async def _stop(node: Node, console: _Console) -> int:
    bound_s = node.settings.drain_timeout_s
    running = counted(len(node.turns.all_running()), "turn")
    console.line(f"draining: {running} running, at most {bound_s:.0f} s; again to stop at once")
    drained = await node.drain()
    for seat, key in drained.cut:
        console.warn(f"{seat}: the turn of {key} did not end in time; its messages were requeued")
    for name in drained.stuck:
        console.warn(f"{name}: its mailboxes did not answer; the next start reclaims its messages")
    await node.stop()
    code = REFUSED if node.lost else OK
    if node.failed:
        console.warn(node.failure)
        code = FAILED
    if node.disowned:
        # Closing a coroutine that swallows every exception would never return.
        for turn in node.disowned:
            console.warn(f"{turn}: its handler did not stop; exiting without it")
        _exit_now(code)
    console.line("stopped")
    return code


class _StopSignals:
    """Signal handler: the first signal drains, the second exits at once.

    A stop by `crewlet drain` does not count as the first signal, because a service manager may send
    its own SIGTERM afterwards."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._signalled = False

    def install(self) -> None:
        loop = asyncio.get_running_loop()
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, self._on_signal, number)
        # A closed terminal sends SIGHUP twice, through the shell and the kernel, so it only drains.
        if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # nohup
            loop.add_signal_handler(signal.SIGHUP, self._node.stopping.set)

    def _on_signal(self, number: int) -> None:
        if self._signalled:
            end_children()
            _exit_now(128 + number)
        if self._node.stopping.is_set():
            _Console(quiet=False).warn("already stopping; again to stop at once")
        self._signalled = True
        self._node.stopping.set()


class _Console:
    """Terminal output of `crewlet up`. `quiet` leaves only warnings. Write errors are ignored."""

    def __init__(self, quiet: bool) -> None:
        self._quiet = quiet

    def banner(self, node: Node, data: Path, secret: str) -> None:
        company = node.company
        agents, seats = len(company.agents()), len(company.seats)
        which = "an agent" if agents == 1 else "agents"
        self.line(f"{company.name}: {counted(seats, 'seat')}, {agents} of them {which}")
        for seat in company.seats:
            self.line(f"  {seat.handle:<12} {seat.kind:<6} {seat.name}")
        for path in _webhook_paths(company) if node.url else ():
            self.line(f"web edge     {node.url}/webhooks/{path}")
        self.line(f"broker       {node.settings.stream.type}, data in {data.resolve()}")
        if secret:
            self.line(f"secret       {secret}  (made for this run; set {SECRET} to keep one)")
        if data != USUAL:
            self.line(f"commands     export CREWLET_DATA={shlex.quote(str(data.resolve()))}")
        self.line("try          crewlet seats | crewlet send HANDLE TEXT | crewlet shell")
        self.line("stop         Ctrl-C")

    def event(self, topic: str, event: Event) -> None:
        if event.type != types.AGENT_TURN_COMPLETED:
            return
        seat, outcome = event.value("agent_role", str, ""), event.value("outcome", str, "")
        text = event.value("answer", str, "") or event.value("reason", str, "")
        short = " ".join(text.split())[:160]
        self.line(f"{event.timestamp:%H:%M:%S}  {seat:<12} {outcome:<5}  {short}")

    def line(self, text: str) -> None:
        if not self._quiet:
            self._print(text, sys.stdout)

    def warn(self, text: str) -> None:
        self._print(f"crewlet: {text}", sys.stderr)

    def _print(self, text: str, stream: object) -> None:
        try:
            print(_printable(text, stream), file=stream, flush=True)  # type: ignore[call-overload]
        except (OSError, ValueError):
            self._quiet = True


def _webhook_paths(company: Company) -> list[str]:
    """Return the webhook paths of the company's integrations."""
    known = [vendor for vendor in vendors() if company.integrations.of(vendor) is not None]
    return [*known, *(f"generic/{name}" for name in company.integrations.generic)] or ["VENDOR"]


def _printable(text: str, stream: object) -> str:
    """Replace control characters, and escape characters that the stream cannot encode."""
    plain = "".join(c if c.isprintable() else "\N{REPLACEMENT CHARACTER}" for c in text)
    encoding = getattr(stream, "encoding", None) or "utf-8"
    return plain.encode(encoding, "backslashreplace").decode(encoding)


def _close_loop(loop: asyncio.AbstractEventLoop, code: int) -> None:
    """Close the loop. If tasks ignore their cancellation, log them and exit the process."""
    pending = asyncio.all_tasks(loop)
    for task in pending:
        task.cancel()
    if pending:
        loop.run_until_complete(asyncio.wait(pending, timeout=LEFT_OVER_S))
        if stuck := [task.get_name() for task in pending if not task.done()]:
            log.error("tasks_left_behind", tasks=stuck)
            _exit_now(code)
    loop.run_until_complete(loop.shutdown_asyncgens())
    asyncio.set_event_loop(None)
    loop.close()


def _exit_now(code: int) -> None:
    """Flush the output and exit without waiting for threads, handlers or finalizers."""
    flush: tuple[Callable[[], None], ...] = (sys.stdout.flush, sys.stderr.flush)
    for each in flush:
        try:
            each()
        except (OSError, ValueError):
            continue
    os._exit(code)
