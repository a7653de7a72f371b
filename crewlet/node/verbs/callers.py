"""Tells whether a process that calls the node's socket was started by a turn.

This stops an agent that runs `crewlet run answer`. It is no security boundary: a process of the
node's user can leave the node's process tree (docs/reference/approvals.md).
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

import psutil

from actors.admin import Refused
from actors.syscalls import shares_pid_namespace
from crewlet.agents.processes.owners import has_process, turn_of
from crewlet.agents.workspaces.sandbox.confinement import SANDBOX_VARIABLE
from crewlet.company import Company
from crewlet.company.derived import once_per_revision
from crewlet.company.sections.tool_settings import PRIVATE

TURN_VARIABLE: Final = "CREWLET_TURN_ID"


@once_per_revision
def has_insiders_tools(company: Company) -> bool:
    """Whether the company has tools or memory that only insiders can use.

    A turn could then gain them with `send`, because a task counts as an insider's event.
    """
    servers = (server for seat in company.seats for server in seat.tools)
    settings = (
        *company.work_tools.values(),
        *company.page_tools.values(),
        *company.artifact_tools.values(),
        *_checkout_tools(company),
    )
    is_limited = not {"insiders", PRIVATE}.isdisjoint(settings)
    return bool(company.remembering) or is_limited or any(s.insiders != () for s in servers)


def _checkout_tools(company: Company) -> Iterator[str]:
    for seat in company.agents():
        handler = company.handler_of(seat)
        spec = company.workspaces.get(seat.handle)
        if handler and (handler.agent or handler.program) and spec is not None and spec.repo:
            yield spec.tools


def refuse_sandboxed(pid: int) -> None:
    """Raise Refused for a process in the sandbox of any node, which may have found this socket.

    A node that itself runs in a sandbox, as in an agent's tests, serves that sandbox.
    """
    if pid not in (0, os.getpid()) and SANDBOX_VARIABLE not in os.environ and _in_sandbox(pid):
        raise Refused("sandboxed", "a turn in the sandbox cannot use a node's commands")


def _in_sandbox(pid: int) -> bool:
    """Whether the process descends from a sandbox. No process can leave a sandbox's tree.

    A process that is gone counts as sandboxed, because it may have passed on its connection.
    """
    # A sandbox has its own PID namespace. This test avoids the slow walk over the ancestors.
    if shares_pid_namespace(pid):
        return False
    try:
        os.kill(pid, 0)
    except OSError as error:
        return isinstance(error, ProcessLookupError)  # else the process is another user's
    try:
        process: psutil.Process | None = psutil.Process(pid)
        while process is not None and not _is_sandbox(process):
            process = process.parent()
    except psutil.Error:
        return not psutil.pid_exists(pid)
    return process is not None


def _is_sandbox(process: psutil.Process) -> bool:
    try:
        return process.name() == "bwrap" and SANDBOX_VARIABLE in process.cmdline()
    except psutil.Error:
        return False


def may_act_as(pid: int, turn_id: str, *, runs_model: bool) -> bool:
    """Whether the process may name this running turn as its own. A person may name any."""
    if process_turn := turn_of(pid):
        return process_turn == turn_id
    # The process is not known to belong to any turn. If the node knows all processes of the named
    # turn, one that another turn has started may not name it. The node does not know those that a
    # Python handler starts.
    knows_all_processes = runs_model or has_process(turn_id)
    return not (knows_all_processes and started_by_turn(pid, turn_running=False))


def started_by_turn(pid: int, *, turn_running: bool) -> bool:
    """Whether the process belongs to a command, an agent program or a tool server.

    The leaders of its group and session are checked too, because an orphan keeps both. A pid of 0
    is outside this PID namespace, so it is no descendant. A process that is gone counts as a
    turn's, because it may have passed its connection to a child.
    """
    if pid in (0, os.getpid()):
        return False
    try:
        relatives = {pid, os.getpgid(pid), os.getsid(pid)} - {0}
        psutil.Process(pid)  # raises if the process is gone
    except OSError, psutil.Error:
        return True
    return any(_descends_from_turn(one, turn_running) for one in relatives)


def _descends_from_turn(pid: int, turn_running: bool) -> bool:
    """Whether the process or an ancestor was started by a turn.

    A descendant in the node's own process group may belong to a program that embeds the node, so it
    counts only while a turn runs.
    """
    own_group = True
    with suppress(OSError, psutil.Error):
        process: psutil.Process | None = psutil.Process(pid)
        while process is not None:
            if process.pid == os.getpid():
                return pid != process.pid and (turn_running or not own_group)
            if _has_turn_variable(process):
                return True
            own_group = own_group and os.getpgid(process.pid) == os.getpgrp()
            process = process.parent()
    return False


def _has_turn_variable(process: psutil.Process) -> bool:
    """Whether the process has a turn's id in its environment.

    This finds detached workers and the turns of other nodes. The node's own value does not count,
    because an agent may run a company of its own.
    """
    try:
        value = process.environ().get(TURN_VARIABLE, "")
    except OSError, psutil.Error:
        return False
    return value not in ("", os.environ.get(TURN_VARIABLE))
