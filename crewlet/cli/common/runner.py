"""Runs one command line and maps each kind of failure to an exit code."""

import contextlib
import os
import sys
from collections.abc import Mapping, Sequence
from typing import Any, Final

import click

from crewlet.cli.common.exits import FAILED, OK, REFUSED, USAGE, Failed
from crewlet.cli.common.groups import takes_free_text
from crewlet.errors import CrewletError

_REFUSALS: Final = frozenset({"node_refused", "broker_refused"})


def run_in(
    group: click.Group, arguments: Sequence[str], defaults: Mapping[str, Any] | None = None
) -> int:
    """Run one command line of `group` and return its exit code.

    This replaces click's `main`, which uses other codes. `defaults` is click's default map.
    """
    try:
        code = _invoke(group, arguments, defaults)
        sys.stdout.flush()
        return code
    except BrokenPipeError:
        _discard_stdout()
        return OK
    except click.Abort:
        if sys.stdin.isatty():
            click.echo(err=True)  # end the line of the aborted prompt
        return say("nothing was done", FAILED)
    except click.ClickException as error:
        error.show()
        _explain_dash(error)
        return error.exit_code
    except Failed as failed:
        return say(str(failed), failed.code)
    except CrewletError as error:
        return say(str(error), exit_of(error))
    except OSError as error:
        return say(str(error), FAILED)


def exit_of(error: CrewletError) -> int:
    """Return the exit code of an error: refused, usage (the caller's input) or failed."""
    if error.code in _REFUSALS:
        return REFUSED
    return USAGE if error.blame == "caller" else FAILED


def say(sentence: str, code: int) -> int:
    """Print the message on standard error and return `code`."""
    click.echo(f"crewlet: {sentence}", err=True)
    return code


def _explain_dash(error: click.ClickException) -> None:
    """After an unknown option, say how to pass a text that looks like one."""
    if isinstance(error, click.NoSuchOption) and error.ctx and takes_free_text(error.ctx.command):
        click.echo("If that is the text, put `--` before it; `-` reads standard input.", err=True)


def _invoke(
    group: click.Group, arguments: Sequence[str], defaults: Mapping[str, Any] | None
) -> int:
    try:
        with group.make_context("crewlet", list(arguments), default_map=defaults) as context:
            code = group.invoke(context)
    except click.exceptions.Exit as exit_:
        return exit_.exit_code
    return code if isinstance(code, int) else OK


def _discard_stdout() -> None:
    """Redirect stdout to /dev/null, so that the flush at exit does not print an error."""
    with contextlib.suppress(OSError, ValueError):
        devnull = os.open(os.devnull, os.O_WRONLY)
        os.dup2(devnull, sys.stdout.fileno())
        os.close(devnull)
