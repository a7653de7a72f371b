"""For `crewlet doctor`: has each seat prepare a real turn, on a temporary node.

That finds a wrong token, a failing `setup` or a missing tool before real work does. A script stands
in for models, programs and the user's code, so nothing is paid for or pushed.
"""

import asyncio
import json
import shlex
import shutil
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from msgspec.structs import replace

from crewlet.agents.gateway.closed_doors import socket_advice
from crewlet.agents.job import job_of
from crewlet.agents.models.scripted import ScriptedModel, standing_in
from crewlet.agents.tools.folders import wants_checkout
from crewlet.agents.turn_workspace import open_workspace, spec_of
from crewlet.agents.workspaces.bases import copy_bases
from crewlet.agents.workspaces.sandbox.toolchains import search_path
from crewlet.broker.memory import MemoryBroker
from crewlet.cli.common.output import note
from crewlet.cli.setup.data_folder_advice import how_to_move, temporary_data, unusual_names
from crewlet.cli.setup.doctor_programs import try_budgets
from crewlet.cli.setup.doctor_sandbox import try_sandbox
from crewlet.cli.setup.init_workspace import unlisted_mirrors
from crewlet.cli.setup.local_repository import CommittedFiles
from crewlet.company import Company
from crewlet.company.proposals import Proposal, propose
from crewlet.company.secret import Secret
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.company.starter import scalar
from crewlet.errors import SeatBlocked
from crewlet.events import Event
from crewlet.events.bodies import AccessRefused
from crewlet.features.coding.tools.preparation import prepared
from crewlet.features.coding.tools.shell import Shell, last_words, output_of
from crewlet.features.landing.checks.git.runner import (
    CheckRun,
    CheckRunner,
    quoted_command,
    workspaces_of,
)
from crewlet.features.landing.checks.turn.claims import has_checkout
from crewlet.features.landing.polling import feature as polling
from crewlet.features.landing.tool_trials.scope import operator_scope
from crewlet.features.outbound import Poster
from crewlet.framework.feature import Feature, Host, Parts
from crewlet.node import Node
from crewlet.node.doctor.connections import tool_servers
from crewlet.node.doctor.findings import WAIT_S, Finding
from crewlet.node.verbs.answer import Awaited, progress_of
from crewlet.testing.offline import offline as cut_off
from crewlet.turns.attempt import Stopped
from crewlet.turns.contract.turn import Misconfigured, Outcome, Turn, state_of
from crewlet.turns.contract.workspace import Workspace
from crewlet.turns.hooks import Call, TurnHooks

TURN_S: Final = 7200.0
"""The wait for a turn. The fetch, `setup` and the check time out first, with better messages."""
SHOWN_CHARS: Final = 300
SHOWN_LINES: Final = 10

_TURN: Final = "turn of {}"
_CHECK: Final = "check of {}"

# For a service's user, whose shell refuses every command, agent programs choose another.
_IN_USERS_SHELL: Final = 'case $SHELL in */nologin | */false) SHELL=;; esac; "${SHELL:-sh}" -c "$1"'
_COMMIT: Final = "git commit-tree $(git write-tree) <<END\nTest\nEND"
"""Models write messages as here-documents, for which a shell needs a temporary file."""


async def try_turns(
    company: Company,
    folder: Path,
    add: Callable[[Finding], None],
    *,
    offline: bool,
    node_data: Path | None = None,
) -> None:
    """Try a turn of each seat, and call `add` with each finding.

    With `offline`, neither `setup` nor `check` runs. `node_data` is the real node's data folder.
    Some tests fail only because of an unusual folder name in that path, so the temporary node gets
    the same names. A failure is then tried again without them, to see whether they are the cause.
    """
    workspaces = dict(_workspaces(company, offline))
    scripted = _scripted(company, workspaces, offline)
    names = unusual_names(node_data) if node_data else []
    # The findings that the path could have failed, each with its seat.
    depends_on_path = dict(_running_scripts(workspaces)) if names else {}
    failed_with_names: list[Finding] = []

    def add_or_keep_for_retry(finding: Finding) -> None:
        may_be_the_path = finding.state == "failed" and finding.check in depends_on_path
        (failed_with_names.append if may_be_the_path else add)(finding)

    probe = _Probe(company, add_or_keep_for_retry)
    async with _node(scripted, folder, node_data, names, probe.setup) as node:
        for name in scripted.posting.apps:
            add(await _app(node, name))
        for seat in company.agents():
            handler = company.handler_of(seat)
            if handler is not None and (handler.agent or seat.handle in workspaces):
                spec = workspaces.get(seat.handle)
                add_or_keep_for_retry(await _turn(node, probe, seat.handle, spec))

    async def passes(check: str, in_path: list[str]) -> bool:
        """Try the finding `check` again, with the folder names `in_path` in the node's path."""
        handle = depends_on_path[check]
        again: list[Finding] = []
        probe = _Probe(company, again.append)
        async with _node(scripted, folder, node_data, in_path, probe.setup) as node:
            again.append(await _turn(node, probe, handle, workspaces[handle]))
        return any((one.state, one.check) == ("ok", check) for one in again)

    for finding in failed_with_names:
        note(f"the {finding.check} has failed; trying whether the data folder's path is the cause")
        # The path is blamed only after two passes without the names, and then a failure with them.
        # With one pass, a test that fails every second time would seem to follow the path.
        if node_data is None or not await passes(finding.check, []):
            add(finding)
        elif await passes(finding.check, []) and not await passes(finding.check, names):
            add(_blaming_the_path(finding, node_data, folder))
        else:
            add(_as_unstable(finding))
    if not offline:
        async for finding in try_budgets(company, folder):
            add(finding)


async def try_tool_servers(
    company: Company, folder: Path, node_data: Path, *, offline: bool
) -> list[Finding]:
    """Try the seats' tool servers while no node runs.

    If a server needs a checkout, a temporary node makes one.
    """
    seats = [
        seat
        for seat in company.agents()
        if has_checkout(company, seat.handle) and any(map(wants_checkout, seat.tools))
    ]
    if offline or not seats:
        return [Finding(*line) for line in await tool_servers(company, folder, offline=offline)]
    specs = {one.handle: replace(company.workspaces[one.handle], tools="all") for one in seats}
    scripted = _scripted(company, specs, offline)
    async with _node(scripted, folder, node_data, unusual_names(node_data)) as node:
        scopes = {seat.handle: await operator_scope(node.parts.agents, seat) for seat in seats}
        lines = await tool_servers(company, folder, offline=False, scopes=scopes)
    return [Finding(*line) for line in lines]


def _scripted(company: Company, workspaces: Mapping[str, WorkspaceSpec], offline: bool) -> Company:
    """Return the company for the temporary node: cut off from the outside, with `workspaces`."""
    isolated = cut_off(company, lambda spec: spec.agent is None)
    apps = {} if offline else company.posting.apps
    return replace(isolated, workspaces=workspaces, posting=replace(isolated.posting, apps=apps))


def _running_scripts(workspaces: Mapping[str, WorkspaceSpec]) -> Iterator[tuple[str, str]]:
    """Yield the name of each finding that `setup` or `check` can fail, and its seat."""
    for handle, spec in workspaces.items():
        yield _CHECK.format(handle), handle
        if spec.setup:
            yield _TURN.format(handle), handle


def _as_unstable(finding: Finding) -> Finding:
    why = "it is unstable: it has both failed and passed, with the same names in its path"
    fix = "mend the test or the download that fails at times, because it will also fail good work"
    return replace(finding, detail=f"{why}\n{finding.detail}", fix=fix)


def _blaming_the_path(finding: Finding, data: Path, folder: Path) -> Finding:
    names = " and ".join(f"`{name}`" for name in unusual_names(data))
    why = f"it fails with {names} in the checkout's path, as on the node, and passes without"
    return replace(finding, detail=f"{why}\n{finding.detail}", fix=how_to_move(data, folder))


@asynccontextmanager
async def _node(
    company: Company, folder: Path, node_data: Path | None, names: list[str], *added: Feature
) -> AsyncIterator[Node]:
    """Run a temporary node of the company, with the `added` features.

    The path of its data folder contains the folders `names`. It uses the same base branches as the
    real node, whose data folder is `node_data`.
    """
    with temporary_data(names) as data, standing_in(ScriptedModel(lambda request: "OK")):
        if node_data is not None:
            copy_bases(node_data, data)
        broker = MemoryBroker().client("doctor")
        node = Node(company, folder=folder, broker=broker, data=data, web=False)
        node.features.remove(polling.setup)
        node.features.extend(added)
        async with node:
            try:
                yield node
            finally:
                await node.drain(0.0)


async def _app(node: Node, name: str) -> Finding:
    poster = node.parts.features.get(Poster)
    try:
        await poster.reveal(Secret(f"${{github_apps.{name}}}"))
    except SeatBlocked as error:
        return Finding("failed", f"GitHub App {name}", str(error), error.fix)
    return Finding("ok", f"GitHub App {name}", "it gets a token")


def _workspaces(company: Company, offline: bool) -> Iterator[tuple[str, WorkspaceSpec]]:
    """Yield each distinct workspace to try, with the first seat that has it.

    With `offline`, only repositories on this machine are tried, without `setup` and `check`.
    """
    seen: list[WorkspaceSpec] = []
    for handle, spec in company.workspaces.items():
        if spec in seen or not (spec.repo and has_checkout(company, handle)):
            continue
        seen.append(spec)
        if not offline:
            yield handle, replace(spec, tools="all")
        elif spec.is_local:
            yield handle, replace(spec, tools="all", setup="", check="", merge="off")


async def _turn(node: Node, probe: _Probe, handle: str, spec: WorkspaceSpec | None) -> Finding:
    """Send the seat a task, and return whether its turn could start."""
    if spec is not None and (spec.setup or spec.check or not spec.is_local):
        note(f"preparing a fresh checkout for {handle}, which may take minutes")
    sent = await node.send(handle, "This only tests the set-up.")
    async with aclosing(progress_of(node.parts, Awaited(sent.event.id, TURN_S))) as rows:
        end = await anext(rows)
    check = _TURN.format(handle)
    if end.outcome != "ack":
        held = probe.holds.get(handle) or Misconfigured(end.reason or end.outcome)
        return Finding("failed", check, held.reason, held.fix)
    where = "" if spec is None else " in a fresh checkout"
    after = f", after {quoted_command(spec.setup)}" if spec is not None and spec.setup else ""
    return Finding("ok", check, f"it starts{where}{after}")


class _Probe:
    """A node feature that runs the doctor's tests inside a turn, and calls `add` with findings.

    It is the node's last feature, so the turn is fully prepared by then. `holds` has the error of
    each seat that cannot work.
    """

    def __init__(self, company: Company, add: Callable[[Finding], None]) -> None:
        self._company = company
        self._add = add
        self._tried: set[str] = set()
        self._refused: list[Finding] = []
        self.holds: dict[str, Misconfigured] = {}

    async def setup(self, host: Host) -> Parts:
        hooks = TurnHooks(wrap=(self._once,), enter=(self._inside,))
        return Parts(hooks=hooks, listeners=(self._on_event,))

    async def _once(self, call: Call, turn: Turn) -> Outcome | Stopped:
        """Run the turn, or repeat the seat's earlier Misconfigured without running it.

        A held seat would otherwise try again while the next one is tested.
        """
        handle = turn.seat.handle
        outcome = self.holds.get(handle) or await call(turn)
        if isinstance(outcome, Misconfigured):
            self.holds[handle] = outcome
        return outcome

    def _on_event(self, topic: str, event: Event) -> None:
        if event.type == AccessRefused.TYPE:
            refused = event.read(AccessRefused)
            check = f"network of {refused.agent_role}"
            finding = Finding("warning", check, f"{refused.target} was refused", refused.fix)
            if finding not in self._refused:  # the turn and its check each have a gateway
                self._refused.append(finding)
                self._add(finding)

    @asynccontextmanager
    async def _inside(self, turn: Turn) -> AsyncIterator[None]:
        workspace = open_workspace(turn)
        spec = spec_of(turn)
        if workspace and spec and turn.seat.handle not in self._tried:
            self._tried.add(turn.seat.handle)
            handle = turn.seat.handle
            clone = workspaces_of(turn).checkout_of(workspace).clone.path
            proposal = await asyncio.to_thread(_proposal_for, clone, workspace.base)
            for one in _advice(handle, self._company.workspaces[handle], proposal):
                self._add(one)
            with TemporaryDirectory(prefix="crewlet-turn-", ignore_cleanup_errors=True) as home:
                shell = Shell(turn, workspace.path, Path(home), workspace.cache)
                await self._try(turn, spec, workspace, shell, proposal.tools)
        yield

    async def _try(
        self,
        turn: Turn,
        spec: WorkspaceSpec,
        workspace: Workspace,
        shell: Shell,
        tools: Iterable[str],
    ) -> None:
        """Try the check on the base branch, a commit, the sandbox's limits and each of `tools`.

        The check runs `setup` in a copy of its own. To save time, the turn's checkout gets `setup`
        only if no check ran to its end, or if a tool fails without it.
        """
        handle = turn.seat.handle
        state_of(turn).before_setup = None  # this node's caches are thrown away
        trials = CheckRunner(job_of(turn), spec)
        ran = await trials.run_on_base(await trials.fetch(workspace.branch)) if spec.check else None
        if ran is None or ran.in_setup or ran.timed_out:
            await prepared(turn, shell)
        ended = await shell.run(_IN_USERS_SHELL, _COMMIT, timeout_s=WAIT_S)
        if ended.code != 0:
            output = last_words(output_of(ended), SHOWN_CHARS)
            why = f"a shell cannot commit in the sandbox: {output}"
            fix = "add the folder that it misses to `workspace.read`, or set SHELL to bash"
            self._add(Finding("warning", f"git of {handle}", why, fix))
        async for finding in try_sandbox(shell, handle, self._company.workspaces[handle]):
            self._add(finding)
        for tool in tools:
            finding = await _tool(shell, tool, f"{tool} of {handle}")
            if finding.state != "ok" and spec.setup:  # which may install the tool
                await prepared(turn, shell)
                finding = await _tool(shell, tool, f"{tool} of {handle}")
            self._add(finding)
        if ran is not None:
            self._add(_check(turn, spec, workspace, ran))


def _proposal_for(clone: Path, base: str) -> Proposal:
    return propose(CommittedFiles(clone, base))


def _advice(handle: str, spec: WorkspaceSpec, proposal: Proposal) -> Iterator[Finding]:
    """Compare the keys with those that `init` would write."""
    add = "add to `workspace`:"
    if proposal.setup and not spec.setup:
        why = "nothing installs the repository's packages"
        fix = f"{add} setup: {scalar(proposal.setup)}"
        yield Finding("warning", f"setup of {handle}", why, fix)
    if not spec.check and spec.per != "seat":
        why = "there is none, so no work is tested or merged"
        command = scalar(proposal.check or "THE COMMAND THAT RUNS YOUR TESTS")
        yield Finding("warning", _CHECK.format(handle), why, f"{add} check: {command}")
    if spec.merge == "auto" and spec.tests is None:
        why = "each change of a test waits for a person"
        fix = f"{add} tests: {json.dumps(proposal.tests)}"
        yield Finding("warning", f"tests of {handle}", why, fix)
    for mirror in unlisted_mirrors(proposal, spec.hosts) if spec.is_closed else ():
        why = f"{mirror.file} names a package mirror that the sandbox cannot reach"
        fix = f'add "{mirror.entry}" to `workspace.network`'
        yield Finding("warning", f"network of {handle}", why, fix)
    if spec.check == proposal.check:
        yield from (Finding("warning", f"left out for {handle}", one) for one in proposal.left_out)


async def _tool(shell: Shell, tool: str, check: str) -> Finding:
    """Ask `tool` for its version in the sandbox, and return the finding named `check`."""
    option = {"go": "version", "java": "-version"}.get(tool, "--version")
    ended = await shell.run(shlex.join([tool, option]), timeout_s=WAIT_S)
    lines = output_of(ended).split("\n")
    if ended.code == 0:
        return Finding("ok", check, "".join(lines[:1])[:SHOWN_CHARS])
    fix = f"install {tool}, outside crewlet's own environment"
    if path := shutil.which(tool, path=search_path()):
        fix = f"if {path} works in your shell, add the folder that it misses to `workspace.read`"
    output = last_words(" ".join(lines), SHOWN_CHARS)
    return Finding("warning", check, f"in the sandbox: {output}", fix)


def _check(turn: Turn, spec: WorkspaceSpec, workspace: Workspace, ran: CheckRun) -> Finding:
    """Return the finding for `ran`, the run of the seat's check on its base branch."""
    check = _CHECK.format(turn.seat.handle)
    lines = [line.rstrip()[:SHOWN_CHARS] for line in ran.output.split("\n") if line.strip()]
    output = "\n".join(lines[-SHOWN_LINES:]) or "no output"
    if lacking := " ".join(workspaces_of(turn).checkout_of(workspace).unfilled.values()):
        result = ran.failure or f"{quoted_command(spec.check)} passes"
        detail = f"{result} on {workspace.base} without a submodule. {lacking}\n{output}"
        fix = "fill it in your checkout, or fetch it in `setup` and list its host in `network`"
        return Finding("failed" if ran.failure else "warning", check, detail, fix)
    if ran.skipped:
        detail = f"{quoted_command(spec.check)} tests nothing on {workspace.base}: {ran.skipped}"
        return Finding("warning", check, detail, 'until it runs your tests, work is "not checked"')
    if not ran.failure:
        return Finding(
            "ok", check, f"{quoted_command(spec.check)} passes on {workspace.base}\n{output}"
        )
    detail = f"{workspace.base} is red already: {ran.failure}\n{output}"
    fix = f"mend {workspace.base}, or correct `workspace.check`"
    if spec.is_closed:
        unknown = "a test needs what `network` or `read` closes"
        fix += f"; if it passes in your shell, {socket_advice(ran.output, spec.hosts) or unknown}"
    return Finding("failed", check, detail, fix)
