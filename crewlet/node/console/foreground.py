"""`crewlet up`: runs a node in the foreground and turns signals and errors into an exit code.

The first stop signal drains the node, and the second exits at once. That loses nothing: only
finished turns are acknowledged, and the next start reclaims what was in flight.
"""

import asyncio
import os
import secrets
import shlex
import signal
import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
import structlog

from actors import failpoints
from actors.ports import BrokerError
from crewlet import logs
from crewlet.broker.server import store_owner
from crewlet.common import last_start
from crewlet.common.wording import counted
from crewlet.company import Company, DashboardSettings, NodeSettings, parse_company
from crewlet.company.load import CompanyFile
from crewlet.demo import own_file, relay
from crewlet.demo.changes import show_changes
from crewlet.errors import BrokerRefused, CrewletError, NodeRefused
from crewlet.node.console.dashboard_lines import dashboard_lines
from crewlet.node.console.printer import Console, Progress
from crewlet.node.console.start_files import check_code, company_file, node_settings
from crewlet.node.features import NOTICES
from crewlet.node.garbage import collect_for_user_code, collected_seldom
from crewlet.node.left_behind import left_behind
from crewlet.node.node import Node
from crewlet.node.process.awake import has_work, inhibitors, keep_awake
from crewlet.node.process.child_processes import end_children, reap_orphans
from crewlet.node.process.event_loop import new_event_loop
from crewlet.node.process.safe_output import safe_output
from crewlet.node.revisions.start import OtherCompany
from crewlet.storage.event_store.copies import restored_nodes
from crewlet.turns.runs.state_machine import RunState

OK: Final = 0
FAILED: Final = 1
USAGE: Final = 2
REFUSED: Final = 3

SECRET: Final = "CREWLET_GITHUB_SECRET"  # noqa: S105 - the variable's name
DEMO: Final = Path(__file__).parents[2] / "demo" / "company.yaml"
"""The demo's seats without tools, with a handler that only returns a sentence."""

DEMO_POLL_S: Final = 0.25
DEMO_IDLE_POLLS: Final = 6
"""After this many polls in a row without a turn, the demo's output counts as finished."""

START_ERROR_WAIT_S: Final = 10.0
"""How long to wait for a start that lost its node id to raise its own error."""

CANCEL_GRACE_S: Final = 1.0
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
    mode: str | None = None,
    or_demo: bool = False,
) -> int:
    """Run a node until it is asked to stop, and return the exit code.

    0: stopped as asked, 1: failed, 2: invalid file, 3: refused. If a handler that cannot be stopped
    is still running, this flushes the output and exits the process instead of returning.
    With `or_demo`, a data folder that holds the demo runs that instead of `company`."""

    def run_demo() -> int:
        remedy = "delete that folder, or give another: `crewlet up --data DIR`"
        if node_file is not None:
            remedy += (
                ". A fleet runs the demo if its first node had no company file: stop all nodes, "
            )
            remedy += "and give each the file and an empty folder"
        Console(quiet).warn(
            f"{data} holds the demo, so the demo runs; to start {company}, {remedy}"
        )
        return run_foreground(None, node_file, data, port, quiet, apply=apply, mode=mode)

    if or_demo and os.path.lexists(data / relay.BOARD):  # only the demo writes that file
        return run_demo()
    try:
        if os.environ.get("CREWLET_MUTANT"):
            raise NodeRefused("CREWLET_MUTANT is set: planted faults are for test runs; unset it")
        _arm_failpoints()
        settings = _settings(node_file, port, mode, company.parent if company else None)
        logs.configure(debug=settings.debug)
        if node_file is None:
            _check_without_node_file(data, settings)
        _warn_of_new_id(data, settings.node.id)
        file = company_file(company) if company else None
        loaded, secret = (file.accepted(), "") if file else _demo(data, settings, quiet)
        loop = new_event_loop()
    except CrewletError as error:
        return _report_error(error)
    asyncio.set_event_loop(loop)
    try:
        folder = company.parent if company else None
        node = Node(loaded, settings=settings, data=data, folder=folder, watchdog=True, apply=apply)
        node.features.append(collect_for_user_code)
        node.current.file = (company or data / own_file.FILE).absolute()
        node.current.node_file = node_file.absolute() if node_file else None
        serving = _serve(node, file, data, quiet, secret, _arguments(company, node_file, port))
        code = loop.run_until_complete(_with_gc_policy(serving))
    except (CrewletError, BrokerError) as error:
        # The check above misses a demo that wrote no board file: a quiet one, or that of the first
        # release. The store then shows that the folder is the demo's.
        if or_demo and isinstance(error, OtherCompany) and error.name == relay.NAME:
            _close_loop(loop, OK)
            return run_demo()
        if company is None and isinstance(error, OtherCompany):
            code = _report_error(_needs_company_file(error.name, node_file, data))
        else:
            code = _report_error(error)
    _close_loop(loop, code)
    return code


def _report_error(error: Exception) -> int:
    """Print the error, and return its exit code."""
    print(f"crewlet: {error}", file=sys.stderr)
    if not isinstance(error, CrewletError):
        return FAILED
    return {"config": USAGE, "node_refused": REFUSED, "broker_refused": REFUSED}.get(
        error.code, FAILED
    )


def _needs_company_file(name: str, node_file: Path | None, data: Path) -> NodeRefused:
    node = ["--node", str(node_file)] if node_file else []
    command = shlex.join(["crewlet", "up", "COMPANY.yaml", *node, "--data", str(data)])
    advice = "Each node needs a copy of it" if node else "The demo needs a data folder of its own"
    return NodeRefused(
        f"this store holds the company {name!r}, but no company file was given. Start the node "
        f"with that company's file: `{command}`. {advice}"
    )


def _check_without_node_file(data: Path, settings: NodeSettings) -> None:
    """Check a start without a node file.

    Refuse the folder of a cluster member before the demo writes into it, and warn if the folder's
    last start had a node file.
    """
    arguments = last_start.arguments_of(data)
    command = shlex.join(["crewlet", "up", *arguments, "--data", str(data)])
    try:
        with suppress(OSError):  # the start explains an unusable folder
            store_owner.check_alone(data / settings.stream.folder)
    except BrokerRefused as error:
        raise BrokerRefused(f"{error}\nStart it with `{command}`") from None
    if arguments:
        note = "this folder's node last ran with a node file, and now has the default settings"
        log.warning("node_file_left_out", note=note, last=command)


def _warn_of_new_id(data: Path, node_id: str) -> None:
    """Warn if the folder was restored for other node ids than this one.

    The warning comes before the start, because a member cannot change its id afterwards.
    """
    with suppress(OSError):  # the start explains an unusable folder
        if (restored := restored_nodes(data)) and node_id not in restored:
            logs.print_warning(
                f"this node is {node_id}, so it lacks the restored turns and spend of "
                f"{restored[0]}. To keep them, stop all nodes before they take work, and repeat "
                f"the restore with empty folders and `node: {{id: {restored[0]}}}` for this node"
            )


def _arguments(company: Path | None, node_file: Path | None, port: int | None) -> list[str]:
    """Return the arguments of `crewlet up` that work from any folder, or [] without a node file."""
    if node_file is None:
        return []
    arguments = [str(company.absolute())] if company else []
    arguments += ["--node", str(node_file.absolute())]
    return arguments if port is None else [*arguments, "--port", str(port)]


def _arm_failpoints() -> None:
    """Arm the failpoints of the environment; refused outside a test run."""
    text = os.environ.get(failpoints.VARIABLE, "")
    if text and not os.environ.get(failpoints.ALLOWED):
        raise NodeRefused(f"{failpoints.VARIABLE} is set: failpoints are for test runs; unset it")
    try:
        failpoints.arm(text)
    except ValueError as error:
        raise NodeRefused(f"{failpoints.VARIABLE}: {error}") from None


def _settings(
    path: Path | None, port: int | None, mode: str | None = None, folder: Path | None = None
) -> NodeSettings:
    """Read the node file, and apply the command line's port and retention mode.

    If the webhooks' port is 0, which means any free port, that is the dashboard's default too.
    """
    settings = node_settings(path, folder)
    retention = msgspec.structs.replace(settings.retention, mode=mode or settings.retention.mode)
    api = settings.api if port is None else msgspec.structs.replace(settings.api, port=port)
    dashboard = settings.dashboard or DashboardSettings()
    if api.port == 0 and dashboard.port is None:
        dashboard = msgspec.structs.replace(dashboard, port=0)
    return msgspec.structs.replace(settings, api=api, dashboard=dashboard, retention=retention)


def _demo(data: Path, settings: NodeSettings, quiet: bool) -> tuple[Company, str]:
    """Return the demo company and the secret generated for it (empty if none was generated)."""
    generated = "" if os.environ.get(SECRET) else secrets.token_hex(16)
    os.environ[SECRET] = generated or os.environ[SECRET]
    text = own_file.prepare(data, has_logs=settings.stream.type != "memory", quiet=quiet)
    return parse_company(text, name=str(data / own_file.FILE), env=dict(os.environ)), generated


async def _with_gc_policy(serving: Awaitable[int]) -> int:
    async with collected_seldom():
        return await serving


async def _start(node: Node, file: CompanyFile | None) -> None:
    if file is not None:
        check_code(file)  # here, because a module may use the running loop when it is imported
    await node.start()


async def _serve(
    node: Node, file: CompanyFile | None, data: Path, quiet: bool, secret: str, arguments: list[str]
) -> int:
    """Start the node, print its progress until it is asked to stop, and return the exit code.

    `file` is None for the demo, and `secret` is then its generated webhook secret, if any.
    `arguments` are saved in the data folder, to tell later how the node was started.
    """
    stop = _StopSignals(node)
    stop.install()
    starting = asyncio.ensure_future(_start(node, file))
    stopping = asyncio.ensure_future(node.stopping.wait())
    await asyncio.wait((starting, stopping), return_when=asyncio.FIRST_COMPLETED)
    if node.lost:  # another process has its id: the start raises that error
        await asyncio.wait((starting,), timeout=START_ERROR_WAIT_S)
    if not starting.done():  # stopped during the start: cancelling undoes it
        starting.cancel()
        await asyncio.gather(starting, return_exceptions=True)
        return REFUSED if node.lost else OK
    starting.result()  # raises the error of a failed start
    last_start.remember(data, arguments)
    if file is None:
        own_file.save(data, node.company.source_text)
    reap_orphans()
    console = Console(quiet)
    dashboard = [] if quiet else await dashboard_lines(node)
    plays_demo = file is None and not quiet and not await relay.ran_elsewhere(node.state_logs, data)
    missing_seat_warnings = await left_behind(node.parts, node.parts.company)
    if node.reconcile.notice:
        console.warn(node.reconcile.notice)
    progress = Progress(console, node, data)
    progress.banner(secret and f"{secret}  (made for this run; set {SECRET} to keep one)")
    for change in node.reconcile.changes:
        console.line(change)
    if node.reconcile.orphans:
        console.warn(node.reconcile.orphans)
    for warning in (
        *missing_seat_warnings,
        *(line for notice in NOTICES for line in notice(node.company)),
    ):
        console.warn(warning)
    background = [asyncio.ensure_future(keep_awake(partial(has_work, node), inhibitors()))]
    if not quiet:
        node.queue.add_listener(progress.event)
        background.append(asyncio.ensure_future(progress.old_questions()))
        background.append(asyncio.ensure_future(progress.long_activities()))
    demo_secret = node.edge.secret("github") if file is None and not node.reconcile.notice else None
    if demo_secret:
        background.append(
            asyncio.ensure_future(_demo_relay(node, data, demo_secret, console, plays_demo).run())
        )
        background += _demo_changes(node, console)
    if demo_secret and not quiet and node.company.workspaces:
        from crewlet.demo import coding

        console.line(f"repository   {(data / coding.REPOSITORY).absolute()}")
        background.append(asyncio.ensure_future(coding.file_item(node.state_logs, data)))
        if plays_demo:
            background.append(asyncio.ensure_future(_point_to_demo_merge(node, console)))
    for line in dashboard:
        console.line(line)
    if demo_secret:
        console.line("")
    await stopping
    for task in background:
        task.cancel()
    return await _stop(node, console)


def _demo_relay(node: Node, data: Path, key: bytes, console: Console, plays: bool) -> relay.Relay:
    """Introduce the demo and, if this node `plays` the story, open its issue."""

    def show(login: str, sentence: str) -> None:
        seat = node.company.by_contact("github_login", login)
        console.report(node.clock.now(), login if seat is None else seat.handle, "board", sentence)

    demo = relay.Relay(data, node.url, key, show)
    console.line("demo         the model is scripted and its price is made up; the rest is real")
    console.line(f"board        {demo.board.path}")
    if node.company.projects:
        console.line("tracker      crewlet work ls")
        console.line('             crewlet work new "TITLE" --assignee dev')
    if not (plays and demo.open_issue()):
        console.line("again        this run continues the last; to start anew: --data NEW_FOLDER")
    return demo


def _demo_changes(node: Node, console: Console) -> list[asyncio.Task[None]]:
    """Print each change in the demo's tracker and pages."""

    def show(kind: str, who: str, sentence: str) -> None:
        console.report(node.clock.now(), who, kind, sentence)

    return [
        asyncio.create_task(show_changes(replica, partial(show, kind)))
        for name, kind in (("tracker", "work"), ("pages", "page"))
        if (replica := node.state_logs.replica(name)) is not None
    ]


async def _point_to_demo_merge(node: Node, console: Console) -> None:
    """Say where the demo's item waits, once the other seats no longer scroll the terminal."""
    from crewlet.demo import coding, planned

    idle_polls = 0
    while idle_polls < DEMO_IDLE_POLLS:
        await asyncio.sleep(DEMO_POLL_S)
        asking = (run for run in node.runs.of(coding.SEAT) if run.state is RunState.ASKING)
        items = {item.key: run for run in asking if (item := run.origin.work_item)}
        waits = coding.KEY in items
        idle_polls = idle_polls + 1 if waits and not node.turns.all_running() else 0
    plan = [planned.INVITATION] * (planned.KEY in items)
    for line in ("", *coding.INVITATION, *plan, *await dashboard_lines(node)):
        console.line(line)


async def _stop(node: Node, console: Console) -> int:
    """Drain and stop the node, report what was cut short, and return the exit code."""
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
            Console(quiet=False).warn("already stopping; again to stop at once")
        self._signalled = True
        self._node.stopping.set()


def _close_loop(loop: asyncio.AbstractEventLoop, code: int) -> None:
    """Close the loop. If tasks ignore their cancellation, log them and exit the process."""
    pending = asyncio.all_tasks(loop)
    for task in pending:
        task.cancel()
    if pending:
        loop.run_until_complete(asyncio.wait(pending, timeout=CANCEL_GRACE_S))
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
        except OSError, ValueError:
            continue
    os._exit(code)
