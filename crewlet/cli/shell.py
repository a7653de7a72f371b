"""`crewlet shell`: runs commands against a node, from a prompt or a script.

The shell uses the node's Unix socket like every other command. Each line is a `crewlet` command
without the word `crewlet`. Lines are never evaluated as code.
"""

import contextlib
import json
import os
import re
import signal
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from crewlet.cli.commands import run_line
from crewlet.cli.common.exits import OK
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import ON, remote_options
from crewlet.cli.common.output import Output
from crewlet.cli.common.stdin import piped_lines
from crewlet.common.wording import counted

if TYPE_CHECKING:
    from prompt_toolkit.history import History

HISTORY: Final = "shell_history"

EPILOG: Final = """\b
Examples:
  crewlet shell                                  at the prompt: help, Tab, Ctrl-D
  crewlet shell -c 'why dev'                     one line, for scripts
  crewlet shell -c 'seat pause dev' -c 'ps' -o jsonl
  crewlet shell --on n2 < lines.txt              on another node of the fleet
\b
With -c or a pipe, the shell stops at the first failed line and exits with its code.
"""


@click.command(epilog=EPILOG)
@click.option("-c", "lines", multiple=True, metavar="LINE", help="Run this line, then exit.")
@remote_options
@click.pass_context
def shell(context: click.Context, lines: tuple[str, ...], data: Path, out: Output) -> int:
    """Inspect and operate a node, at a prompt or from a script.

    Each line is a `crewlet` command without the word `crewlet`; `help` lists the commands.
    """
    with _line_defaults(data, context.meta.get(ON)):
        if lines:
            return _script(re.split(r"[\r\n]", "\n".join(lines)), out.format)
        if not sys.stdin.isatty():
            return _script(piped_lines(), out.format)
        return _prompt(data, context.meta.get(ON), out.format)


@contextlib.contextmanager
def _line_defaults(data: Path, on: str | None) -> Iterator[None]:
    """Make the shell's `--data` and `--on` the defaults of its lines, through the environment."""
    defaults = {"CREWLET_DATA": str(data), "CREWLET_ON": on or ""}
    before = {name: os.environ.get(name) for name in defaults}
    os.environ.update(defaults)
    try:
        yield
    finally:
        for name, value in before.items():
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value


def _script(lines: Iterable[str], form: str) -> int:
    for line in lines:
        code = run_line(line, form)
        if code is None:
            break
        if code != OK:
            return code
    return OK


# -- at the prompt ------------------------------------------------------------------------


def _prompt(data: Path, on: str | None, form: str) -> int:
    """Run lines until `exit` or Ctrl-D. A failed line does not end the shell."""
    from prompt_toolkit import PromptSession
    from prompt_toolkit.patch_stdout import patch_stdout

    from crewlet.cli.completion import Names, Verbs

    signal.signal(signal.SIGINT, signal.default_int_handler)  # Ctrl-C ends a line, not the shell
    session: PromptSession[str] = PromptSession(
        completer=Verbs(Names(data)),
        complete_in_thread=True,
        complete_while_typing=False,
        history=_history(data),
    )
    click.echo(_greeting(data))
    while True:
        try:
            with patch_stdout():
                line = session.prompt(f"{on or 'crewlet'}> ")
        except KeyboardInterrupt:
            continue
        except EOFError:
            return OK
        if _run(line, form) is None:
            return OK


def _run(line: str, form: str) -> int | None:
    """Run one line. Ctrl-C interrupts it and returns to the prompt."""
    try:
        return run_line(line, form)
    except KeyboardInterrupt:
        click.echo(err=True)
        return OK
    except SystemExit as exit_:
        return int(exit_.code) if isinstance(exit_.code, int) else OK


def _greeting(data: Path) -> str:
    """Describe the node. If none answers, raise Failed before the first prompt."""
    (row,) = ask(data, "status")
    status = json.loads(row)
    return (
        f"node {status['node']} of {status['company']}, {counted(status['seats'], 'seat')}, "
        f"{status['state']}; `help` lists the commands, Ctrl-D exits"
    )


def _history(data: Path) -> History:
    """Open the history file with mode 0600. If that fails, keep the history in memory."""
    from prompt_toolkit.history import FileHistory, InMemoryHistory

    path = data / HISTORY
    try:
        opened = os.open(path, os.O_CREAT | os.O_WRONLY | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
        os.fchmod(opened, 0o600)
        os.close(opened)
    except OSError:
        return InMemoryHistory()
    return FileHistory(path)
