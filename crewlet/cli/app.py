"""The top-level `crewlet` command and its subcommands.

Exit codes: 0 ok, 1 failed, 2 usage, 3 refused, 4 partial answer, 130 interrupted. If the reader of
the output closes it early (`| head -1`), the command exits with 0 and prints no error.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Final

import click

from crewlet.cli.backup import backup, restore
from crewlet.cli.check import check
from crewlet.cli.commands import OPERATING, SETTINGS
from crewlet.cli.completion_scripts import VARIABLE, complete_names, completion
from crewlet.cli.demo import demo
from crewlet.cli.doctor import doctor
from crewlet.cli.evaluation.command import evaluate
from crewlet.cli.exits import USAGE, Failed
from crewlet.cli.groups import OrderedGroup, find, unknown
from crewlet.cli.init import init
from crewlet.cli.mcp import mcp
from crewlet.cli.options import examples
from crewlet.cli.runner import run_in
from crewlet.cli.schema import schema
from crewlet.cli.secret import secret
from crewlet.cli.service import service
from crewlet.cli.shell import shell
from crewlet.cli.simulate import simulate
from crewlet.cli.up import up
from crewlet.cli.version import version
from crewlet.version import __version__

EPILOG: Final = """\b
First steps:
  crewlet demo                      run a demo company, without a key
  crewlet init                      write a company of your own
  crewlet up                        run it, data in ./.crewlet
  crewlet chat dev                  talk to an agent (in another shell)
  crewlet todo                      see what waits for you
\b
Exit codes: 0 ok, 1 failed, 2 usage, 3 refused, 4 partial answer, 130 interrupted.
"""


TOPICS: Final = {
    "Start": "init up demo doctor eval secret check dashboard invite service",
    "Work": "report todo answer approve refuse work page artifact data chat send",
    "Agents": "seats seat why tell ask channel run budget schedule tools workspace learning lesson "
    "skill memory mcp",
    "Inspect": "status top ps tree inflight turn events event trace spend usage alarms inbox "
    "consumer shell",
    "Operate": "apply revision",
}
"""The order of `--help`. Commands that are not named here go to the end of the last topic."""


class _App(OrderedGroup):
    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        left = {name: one for name, one in self.commands.items() if not one.hidden}
        width = max(map(len, left))
        for topic, listed in TOPICS.items():
            names = [name for name in listed.split() if name in left]
            names += [name for name in left if name not in names] * (topic == "Operate")
            limit = formatter.width - width - 4
            with formatter.section(topic):
                formatter.write_dl(
                    [
                        (name.ljust(width), left.pop(name).get_short_help_str(limit))
                        for name in names
                    ]
                )


@click.group(cls=_App, epilog=EPILOG, context_settings=SETTINGS)
@click.version_option(__version__, "-V", "--version", message="crewlet %(version)s")
def app() -> None:
    """Run companies of AI agents: every seat an actor with a durable mailbox."""


@click.command("help", epilog=examples("help", "help seat pause"))
@click.argument("words", nargs=-1, metavar="[COMMAND]...")
def help_(words: tuple[str, ...]) -> None:
    """Show the list of commands, or the help of one."""
    found, rest = find(app, words)
    if rest and isinstance(found, click.Group):
        raise Failed(unknown(rest[0], list(found.commands)), USAGE)
    path = " ".join(["crewlet", *words[: len(words) - len(rest)]])
    click.echo(found.get_help(click.Context(found, info_name=path, **SETTINGS)))


for _command in (up, init, demo, doctor, secret, service, check, schema, shell, *OPERATING):
    app.add_command(_command)
for _command in (backup, restore, evaluate, mcp, simulate, version, completion, help_):
    app.add_command(_command)


def run(arguments: Sequence[str]) -> int:
    """Run one command line and return its exit code."""
    if VARIABLE in os.environ:
        complete_names(app)
        app.main(list(arguments), prog_name="crewlet")
    return run_in(app, arguments)
