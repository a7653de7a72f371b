"""Tries a turn's sandbox, and runs `workspace.setup` in its checkout."""

import asyncio
import hashlib
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import structlog
from msgspec import Struct, structs

from crewlet.agents.job import job_of
from crewlet.agents.processes.run import ProcessResult
from crewlet.agents.services import agents_of
from crewlet.agents.workspaces.checkout import SET_UP, Checkout, FetchedRefs
from crewlet.agents.workspaces.git import GitFailed
from crewlet.agents.workspaces.sandbox import toolchains
from crewlet.agents.workspaces.sandbox.caches import digest_of_packages
from crewlet.agents.workspaces.tree import Damaged, remove_tree
from crewlet.errors import SeatBlocked
from crewlet.features.coding.tools.shell import Shell, last_words, output_of
from crewlet.turns.context import activity
from crewlet.turns.contract.branch import listed, shown
from crewlet.turns.contract.turn import Turn, state_of
from crewlet.turns.contract.workspace import Workspace

SANDBOX_START_TIMEOUT_S: Final = 300.0
"""The time limit for starting the sandbox. A container engine may have to fetch its image."""

SETUP_TIMEOUT_S: Final = 1800.0
SHOWN_CHARS: Final = 300
NOT_FOUND: Final = 127
"""The shell's exit code for a command that does not exist."""

_RUNS_SETUP: Final = "runs `workspace.setup`, which may take minutes"

log = structlog.get_logger(__name__)


class SetUp(Struct, frozen=True):
    """The result of `setup`. `note` is what the turn must be told about it, if anything."""

    note: str = ""
    has_failed: bool = False


async def try_sandbox(turn: Turn, shell: Shell) -> None:
    """Run `true` in the sandbox, and raise SeatBlocked if that fails.

    The seat is then held, so that a broken sandbox does not use up the attempts of its messages.
    """
    fix = "check `workspace.wrapper` and its image, or that `bwrap --unshare-net` works here"
    await asyncio.to_thread(toolchains.installed)  # the first look at the PATH may be slow
    try:
        with activity(turn, "starts its sandbox"):
            result = await shell.run("true", timeout_s=SANDBOX_START_TIMEOUT_S)
    except (OSError, ValueError) as error:
        raise SeatBlocked(f"the sandbox does not start ({error})", fix=fix) from None
    turn.checkpoint()
    if result.code != 0:
        raise SeatBlocked(f"the sandbox does not start ({_last_output(result)})", fix=fix)


async def prepared(turn: Turn, shell: Shell) -> SetUp:
    """Run `setup` in the turn's open workspace, if it is needed there. Raises SeatBlocked."""
    job = job_of(turn)
    if job.workspace is None or not job.spec.setup:
        return SetUp()
    assert job.agents is not None and job.agents.workspaces is not None
    checkout = job.agents.workspaces.checkout_of(job.workspace)
    return await set_up(turn, shell, job.workspace, job.spec.setup, checkout)


async def set_up(
    turn: Turn, shell: Shell, workspace: Workspace, script: str, checkout: Checkout | None = None
) -> SetUp:
    """Run the script, unless it has already succeeded here for the current lists of packages.

    If it has never succeeded in this checkout and the turn's changes are not the cause, raise
    SeatBlocked. Any other failure is returned, because the turn may be able to mend it.

    With `checkout`, what the script makes or changes is kept out of the next push, except new files
    that it makes from the seat's own work.
    """
    digest = hashlib.sha256(script.encode()).hexdigest()[:16]
    # A success is noted as two nested folders in `.git`. The outer one says that this script has
    # worked here, and the inner one for which lists of packages.
    script_marker = workspace.path / ".git" / f"{SET_UP}{digest}"
    files = await checkout.files() if checkout else []
    # The checkout's path is part of the digest, because a `.venv` does not work after a move.
    packages_marker = script_marker / digest_of_packages(f"{script} in {workspace.path}", files)
    if packages_marker.is_dir():
        return SetUp()
    log.info("workspace_setup_started", seat=turn.seat.handle, path=str(workspace.path))
    base = f"origin/{workspace.base}...HEAD"
    has_commits = (
        await shell.git("diff", "--quiet", base, timeout_s=SANDBOX_START_TIMEOUT_S)
    ).code == 1
    with activity(turn, _RUNS_SETUP):
        await _fill_cache(turn, workspace)
        has_edits = checkout is not None and await checkout.take_snapshot()
        result = await _run(turn, shell, workspace, script)
    # A review pushes nothing, and a failed run leaves nothing that is worth a push.
    may_push_own = (has_commits or has_edits) and result.code == 0 and not state_of(turn).reviews
    note = (
        await _undo_setup_changes(turn, workspace, checkout, script, may_push_own)
        if checkout
        else ""
    )
    turn.checkpoint()
    if result.code == 0:
        with suppress(OSError):
            if not script_marker.parent.is_symlink():
                remove_tree(script_marker)
                packages_marker.mkdir(parents=True)
        return SetUp(note)
    if script_marker.is_dir():  # it has worked here; a script may work only in a new checkout
        return SetUp(
            f"The packages may be out of date, because {_problem(result)}", has_failed=True
        )
    if has_commits:  # the branch differs from its base, which may be the cause
        return SetUp(f"On this branch, {_problem(result)}", has_failed=True)
    if checkout is not None and has_edits:  # try without them, to see whether they are the cause
        on_base, _ = await _run_on_base(turn, workspace, checkout, script)
        if on_base.code == 0:
            works = f"It is `{script}`, and works on {workspace.base} without them."
            return SetUp(f"With your edits, {_problem(result)}\n{works}", has_failed=True)
        result = on_base
    submodule_notes = checkout.unfilled.values() if checkout else ()
    raise SeatBlocked(" ".join([_problem(result), *submodule_notes]), fix=_fix_for(turn, result))


async def _undo_setup_changes(
    turn: Turn, workspace: Workspace, checkout: Checkout, script: str, has_work: bool
) -> str:
    """Keep what the script has done out of the next push, and return what the turn must know.

    A generator also makes files from the seat's own work, and the repository may need those. If git
    ignored them, the push would lack them, and the check would pass because it runs the script too.
    So in a checkout that `has_work`, a new file is ignored only if the base gets it as well.
    """
    generated_from_work: list[str] = []

    async def also_made_on_base(new: list[str]) -> list[str]:
        result, missing = await _run_on_base(turn, workspace, checkout, script, new)
        generated_from_work.extend(missing if result.code == 0 else ())
        return sorted(set(new) - set(generated_from_work))

    undone = await (await checkout.snapshot()).restore(also_made_on_base if has_work else None)
    notes = []
    if undone:
        names = listed([shown(name) for name in undone])
        notes.append(f"What `workspace.setup` changed in {names} was undone.")
    if generated_from_work:
        names = listed([shown(name) for name in generated_from_work])
        made = f"`workspace.setup` has made {names} from your changes"
        notes.append(f"{made}. Commit that, or add it to .gitignore if it is not to be pushed.")
    return " ".join(notes)


async def _fill_cache(turn: Turn, workspace: Workspace) -> None:
    """Fill the seat's cache of packages from the check's, if the checks feature offers that."""
    fill = state_of(turn).before_setup
    if fill is not None and workspace.cache is not None:
        with suppress(SeatBlocked, GitFailed, Damaged, OSError):  # the turn's own run reports it
            await fill()


async def _run_on_base(
    turn: Turn, workspace: Workspace, edited: Checkout, script: str, names: Sequence[str] = ()
) -> tuple[ProcessResult, list[str]]:
    """Run the script in a checkout without the turn's edits, which is then deleted.

    Return how it ended, and those of the paths `names` that were not there afterwards.
    """
    job = job_of(turn)
    assert job.agents is not None and job.agents.workspaces is not None
    repository = await job.agents.workspaces.repository(job.spec)
    base = workspace.base
    origin = structs.replace(edited.origin, branch=base)
    async with job.agents.workspaces.scratch(turn.seat.handle, repository) as folder:
        path = folder / "checkout"
        clean = Checkout(path, edited.clone, origin, repository.env, job.spec.is_closed)
        await clean.create(FetchedRefs(refs=await repository.fetch(), base=base, default=base))
        (home := folder / "home").mkdir()
        there = structs.replace(workspace, path=path, writable=(path,))
        shell = Shell(structs.replace(job, workspace=there), path, home, workspace.cache)
        with activity(turn, _RUNS_SETUP):
            result = await _run(turn, shell, there, script)
        missing = [name for name in names if not (path / name).exists(follow_symlinks=False)]
    turn.checkpoint()
    return result, missing


def _problem(result: ProcessResult) -> str:
    how = "took too long" if result.code is None else f"failed with exit {result.code}"
    return f"`workspace.setup` {how}: {_last_output(result)}"


def _fix_for(turn: Turn, result: ProcessResult) -> str:
    """Return advice for the operator on a `setup` that has failed."""
    from crewlet.agents.gateway.closed_doors import socket_advice  # they import httpx2
    from crewlet.agents.gateway.turn_gateway import fix_of_last_refusal

    spec = job_of(turn).spec
    if spec.is_closed and (advice := socket_advice(output_of(result), spec.hosts)):
        return advice
    if result.code == NOT_FOUND:
        return "install that program; if it works in your shell, add its folder to `workspace.read`"
    if refused := fix_of_last_refusal(turn):
        return f"{refused}, or correct the command"
    return (
        "correct the command or raise `timeout_s`; list the hosts it needs in `workspace.network`,"
        " and the files outside its checkout in `workspace.read`"
    )


async def _run(turn: Turn, shell: Shell, workspace: Workspace, script: str) -> ProcessResult:
    """Run the script. If it fails, discard the cache of packages and try once more."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + min(SETUP_TIMEOUT_S, _half_of_time_left(turn))
    run = partial(shell.run, f"set -e; {script}", by="setup")
    result = await run(timeout_s=deadline - clock())
    agents = agents_of(turn)
    if not result.code or workspace.cache is None or agents is None or agents.workspaces is None:
        return result
    with suppress(OSError):
        if await agents.workspaces.caches.discard(workspace.cache):
            return await run(timeout_s=deadline - clock())
    return result


def _half_of_time_left(turn: Turn) -> float:
    """Return half of the turn's remaining seconds, as the time limit for `setup`.

    If the turn itself timed out, its messages would lose an attempt.
    """
    agents = agents_of(turn)
    if turn.deadline is None or agents is None:
        return turn.timeout_s / 2 or SETUP_TIMEOUT_S
    return (turn.deadline - agents.clock.now()).total_seconds() / 2


def _last_output(result: ProcessResult) -> str:
    return last_words(output_of(result), SHOWN_CHARS)
