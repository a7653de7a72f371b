"""What happens before a turn in a closed sandbox: a trial of it, and `workspace.setup`."""

from __future__ import annotations

import asyncio
import hashlib
from contextlib import suppress
from functools import partial
from typing import Final

import structlog

from crewlet.agents.processes.run import Ended
from crewlet.agents.services import agents_of
from crewlet.agents.workspaces import toolchains
from crewlet.agents.workspaces.caches import digest_of_packages
from crewlet.agents.workspaces.checkout import SET_UP, Checkout
from crewlet.agents.workspaces.tree import remove_tree
from crewlet.errors import SeatBlocked
from crewlet.features.coding.tools.shell import Shell, last_words, output_of
from crewlet.turns.context import activity
from crewlet.turns.contract.branch import listed, shown
from crewlet.turns.contract.turn import Turn
from crewlet.turns.contract.workspace import Workspace

TRIAL_S: Final = 300.0
"""A container engine may have to fetch its image."""

SETUP_S: Final = 1800.0
SHOWN_CHARS: Final = 300
NOT_FOUND: Final = 127

log = structlog.get_logger(__name__)


async def try_sandbox(turn: Turn, shell: Shell) -> None:
    """Raise SeatBlocked if nothing runs in it, so that this costs no message an attempt."""
    fix = "check `workspace.wrapper` and its image, or that `bwrap --unshare-net` works here"
    await asyncio.to_thread(toolchains.installed)  # the first look at the PATH may be slow
    try:
        with activity(turn, "starts its sandbox"):
            ended = await shell.run("true", timeout_s=TRIAL_S)
    except (OSError, ValueError) as error:
        raise SeatBlocked(f"the sandbox does not start ({error})", fix=fix) from None
    turn.checkpoint()
    if ended.code != 0:
        raise SeatBlocked(f"the sandbox does not start ({_last(ended)})", fix=fix)


async def set_up(
    turn: Turn, shell: Shell, workspace: Workspace, script: str, checkout: Checkout | None = None
) -> str:
    """Run the script until it has succeeded for the current packages. Return a note for the turn.

    A first failure on the base raises SeatBlocked. Otherwise the turn may be able to mend it.
    With `checkout`, no push takes what the script has made or changed.
    """
    digest = hashlib.sha256(script.encode()).hexdigest()[:16]
    done = workspace.path / ".git" / f"{SET_UP}{digest}"
    packages = done / digest_of_packages(script, await checkout.files() if checkout else [])
    if packages.is_dir():
        return ""
    log.info("workspace_setup_started", seat=turn.seat.handle, path=str(workspace.path))
    if checkout is not None:
        await (await checkout.snapshot()).take()
    with activity(turn, "runs `workspace.setup`, which may take minutes"):
        ended = await _run(turn, shell, workspace, script)
    undone = await (await checkout.snapshot()).restore() if checkout else []
    turn.checkpoint()
    if ended.code == 0:
        with suppress(OSError):
            if not done.parent.is_symlink():
                remove_tree(done)
                packages.mkdir(parents=True)
        names = listed([shown(name) for name in undone])
        return names and f"What `workspace.setup` changed in {names} was undone."
    how = "took too long" if ended.code is None else f"failed with exit {ended.code}"
    problem = f"`workspace.setup` {how}: {_last(ended)}"
    if done.is_dir():  # a script may work only in a new checkout
        return f"The packages may be out of date, because {problem}"
    same = await shell.git("diff", "--quiet", f"origin/{workspace.base}...HEAD", timeout_s=TRIAL_S)
    if same.code == 1:
        return f"On this branch, {problem}"
    lacking = checkout.unfilled.values() if checkout else ()
    raise SeatBlocked(" ".join([problem, *lacking]), fix=_fix_for(turn, ended))


def _fix_for(turn: Turn, ended: Ended) -> str:
    from crewlet.agents.gateway.turn_gateway import fix_of_last_refusal  # it imports httpx

    if ended.code == NOT_FOUND:
        return "install that program; if it works in your shell, add its folder to `workspace.read`"
    if refused := fix_of_last_refusal(turn):
        return f"{refused}, or correct the command"
    return (
        "correct the command or raise `timeout_s`; list the hosts it needs in `workspace.network`,"
        " and the files outside its checkout in `workspace.read`"
    )


async def _run(turn: Turn, shell: Shell, workspace: Workspace, script: str) -> Ended:
    """After a failure, try once more with an empty cache."""
    clock = asyncio.get_running_loop().time
    deadline = clock() + min(SETUP_S, _half_of(turn))
    run = partial(shell.run, f"set -e; {script}", by="setup")
    ended = await run(timeout_s=deadline - clock())
    agents = agents_of(turn)
    if not ended.code or workspace.cache is None or agents is None or agents.workspaces is None:
        return ended
    with suppress(OSError):
        if await agents.workspaces.caches.discard(workspace.cache):
            return await run(timeout_s=deadline - clock())
    return ended


def _half_of(turn: Turn) -> float:
    """The turn's own timeout would cost an attempt."""
    return turn.timeout_s / 2 or SETUP_S


def _last(ended: Ended) -> str:
    return last_words(output_of(ended), SHOWN_CHARS)
