"""Sends requests to the node of a data folder and converts failures to error messages."""

import json
import shlex
import sys
import threading
import time
from collections.abc import Generator, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import FAILED, REFUSED, Failed
from crewlet.cli.common.options import DEFAULT_DATA, ON
from crewlet.cli.common.terminal import visible
from crewlet.cli.common.unkept_lessons import lesson_notice
from crewlet.common import last_start

NAMED: Final = "--data DIR, or CREWLET_DATA"

LOCK: Final = "node.lock"
"""The lock file of crewlet.node.data_folder, which is too slow to import here."""

START_S: Final = 15.0
"""How long a command waits for a node that is starting."""

POLL_S: Final = 0.1


class UnknownVerb(Failed):
    """The node runs a version that lacks the verb."""


class NoNode(Failed):
    """No node runs on the data folder."""


class NoReply(Failed):
    """The request was sent, and it may have run."""


class NotServed(Failed):
    """The verb is not for a turn's process, or has too many callers."""


_STOPPED: Final = "the node stopped during the call, which may have taken effect"

_FAILURES: Final[Mapping[str, type[Failed]]] = {
    "people_only": NotServed,
    "too_many": NotServed,
    "unknown_verb": UnknownVerb,
    "no_answer": NoReply,
    "stopping": NoReply,
}


def ask(
    data: Path,
    verb: str,
    args: Mapping[str, object] | None = None,
    *,
    follow: bool = False,
    is_slow: bool = False,
) -> Iterator[bytes]:
    """Send a request and yield the rows of the reply as JSON bytes. Raise Failed on an error.

    With `--on`, the local node forwards the request to that node. With `follow` there is no time
    limit, and BrokenPipeError is raised as soon as standard output is closed. A reply that
    `is_slow` is read in the same way, but has an end, so it fails if the node stops before that.
    """
    rows = _rows(data, verb, args or {}, follow=follow, is_slow=is_slow)
    first = list(islice(rows, 1))  # the caller may wait for a long time after this row
    if notice := lesson_notice(verb, args or {}, partial(_rows, data)):
        click.echo(f"crewlet: {notice}", err=True)
    if first and b'"merge_effect"' in first[0]:
        _say_effect(json.loads(first[0]))
    with closing(rows):
        yield from first
        yield from rows


def _say_effect(row: object) -> None:
    """Print which items the call has held or freed, whichever command has made it."""
    if isinstance(row, dict) and (effect := row.get("merge_effect")):
        click.echo(f"crewlet: {visible(str(effect))}", err=True)


@contextmanager
def if_readable(what: str) -> Iterator[None]:
    """Let a command go on without `what`, and say so if reading it fails.

    A read that the node never serves is no failure: one for people in a turn's process, or one of
    a feature that the node lacks.
    """
    try:
        yield
    except NotServed, UnknownVerb:
        pass
    except Failed as error:
        click.echo(f"crewlet: {visible(f'could not read {what}: {error}')}", err=True)


def ask_one(data: Path, verb: str, args: Mapping[str, object]) -> bytes:
    """Return the first row of a slow reply, once that has ended."""
    row, *_ = ask(data, verb, args, is_slow=True)
    return row


def _rows(
    data: Path,
    verb: str,
    args: Mapping[str, object],
    *,
    follow: bool = False,
    is_slow: bool = False,
) -> Generator[bytes]:
    # Imported late, so that commands without a node do not load the node's packages.
    from actors.admin import AdminClient, CallFailed, NoAnswer, NotRunning

    endless = follow or is_slow
    verb, args = _routed(verb, args, follow=endless)
    output = sink.descriptor() if endless else None
    try:
        try:
            end = yield from AdminClient(data).call_raw(verb, args, endless=endless, output=output)
        except NotRunning:
            if not _wait_for_start(data):
                raise
            end = yield from AdminClient(data).call_raw(verb, args, endless=endless, output=output)
    except NotRunning:
        raise NoNode(not_running(data), REFUSED) from None
    except CallFailed as error:
        kind = _FAILURES.get(error.failure.code, Failed)
        raise kind(error.failure.message, error.failure.exit) from None
    except NoAnswer as error:
        raise NoReply(f"the node on {data} did not reply completely: {error}", FAILED) from None
    except ValueError as error:
        raise Failed(str(error), FAILED) from None
    if end.reason == "stopping" and not follow:
        raise NoReply(_STOPPED, FAILED)


def _wait_for_start(data: Path) -> bool:
    """Wait for a node that is starting. True once it answers, False if there is none.

    Raises Failed if a process holds the folder for START_S without serving its socket.
    """
    from actors.admin import AdminClient, NotRunning

    until = time.monotonic() + START_S
    pause = threading.Event()
    has_said_waiting = False
    while (pid := _holder(data)) is not None:
        state = f"the node on {data} (pid {pid}) is starting or stopping"
        if time.monotonic() >= until:
            raise Failed(f"{state}, and has no socket yet; see its log, or try again", REFUSED)
        if not has_said_waiting and sys.stderr.isatty():
            click.echo(f"crewlet: {state}; waiting", err=True)
        has_said_waiting = True
        pause.wait(POLL_S)
        with suppress(NotRunning):
            return bool(list(AdminClient(data).call_raw("status")))
    return False


def _holder(data: Path) -> int | None:
    """Return the process that has the folder's lock file open.

    The lock itself is not tested, because that could refuse a node that starts at this moment.
    """
    lock = (data / LOCK).resolve()
    try:
        pid = int(lock.read_text())
    except OSError, ValueError:
        return None
    import psutil

    with suppress(psutil.Error, ValueError):
        if any(file.path == str(lock) for file in psutil.Process(pid).open_files()):
            return pid
    return None


def _routed(
    verb: str, args: Mapping[str, object], *, follow: bool
) -> tuple[str, Mapping[str, object]]:
    """Return the request to send: with `--on`, one that has the local node forward it."""
    context = click.get_current_context(silent=True)
    node = None if context is None else context.meta.get(ON)
    if not node:
        return verb, args
    return "on.follow" if follow else "on", {"node": node, "verb": verb, "args": args}


def not_running(data: Path) -> str:
    """Return the error for a data folder without a node.

    It also mentions `--data`, because a node may be running on another folder.
    """
    start = command_for(data, "up", *last_start.arguments_of(data))
    return f"no crewlet node runs on {data}; start one with `{start}`, or name its folder: {NAMED}"


def command_for(data: Path, *words: str) -> str:
    """Return a command for the node of this data folder."""
    is_default = data.absolute() == DEFAULT_DATA.absolute()
    return shlex.join(["crewlet", *words, *(() if is_default else ("--data", str(data)))])
