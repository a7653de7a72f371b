"""Lets a command that follows a program's run wait while the node restarts."""

import threading
import time
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common.exits import Failed
from crewlet.cli.common.node_client import NoReply

RESTART_S: Final = 900.0
"""As long as a program waits for its node by default."""

POLL_S: Final = 0.5


def seconds_until(deadline: str) -> float:
    return max(0.0, (datetime.fromisoformat(deadline) - datetime.now(UTC)).total_seconds())


def may_ask_again(
    failure: Failed, data: Path, deadline: str | None, most_s: float = RESTART_S
) -> bool:
    """Return whether to repeat a failed request, after waiting up to `most_s` for the node.

    True only if a restart of the node may have caused `failure`, the node serves again, and a
    program's run goes on: its `deadline` is given and has not passed.
    """
    if deadline is None or not seconds_until(deadline):
        return False
    if not _is_serving(data):
        click.echo("crewlet: the run goes on without its node; waiting for the node", err=True)
    elif not isinstance(failure, NoReply):
        return False
    until = time.monotonic() + min(most_s, RESTART_S)
    while time.monotonic() < until:
        threading.Event().wait(POLL_S)
        if _is_serving(data):
            return True
    return False


def _is_serving(data: Path) -> bool:
    from actors.admin import AdminClient, CallFailed, NoAnswer, NotRunning

    with suppress(NotRunning, CallFailed, NoAnswer):
        return bool(list(AdminClient(data).call_raw("status")))
    return False
