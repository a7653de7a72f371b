"""The top-level `crewlet` command and its subcommands.

Exit codes: 0 ok, 1 failed, 2 usage, 3 refused, 4 partial answer, 130 interrupted. If the reader of
the output closes it early (`| head -1`), the command exits with 0 and prints no error.
"""

import os
from collections.abc import Sequence
from typing import Final

import click

from crewlet.cli.commands import OPERATING
from crewlet.cli.common.exits import USAGE, Failed
from crewlet.cli.common.groups import SETTINGS, OrderedGroup, find, unknown
from crewlet.cli.common.options import examples
from crewlet.cli.common.runner import run_in
from crewlet.cli.completion_scripts import VARIABLE, complete_names, completion
from crewlet.cli.evaluation.command import evaluate
from crewlet.cli.fleet.backup import backup, restore
from crewlet.cli.fleet.version import version
from crewlet.cli.running.demo import demo
from crewlet.cli.running.service import service
from crewlet.cli.running.up import up
from crewlet.cli.seats.mcp import mcp
from crewlet.cli.setup.check import check
from crewlet.cli.setup.doctor import doctor
from crewlet.cli.setup.init import init
from crewlet.cli.setup.schema import schema
from crewlet.cli.setup.secret import secret
from crewlet.cli.shell import shell
from crewlet.cli.simulation.command import simulate
from crewlet.common.version import __version__

EPILOG: Final = """\b
First steps: `crewlet init`, then `crewlet up`. `crewlet demo` needs no key.
`crewlet help --all` lists every command, `crewlet help COMMAND` shows one.
"""

EXIT_CODES: Final = "0 ok, 1 failed, 2 usage, 3 refused, 4 partial answer, 130 interrupted"

DAILY: Final = (
    "init up doctor secret apply dashboard work chat report review approve answer why spend"
)
"""What `--help` lists. It must fit a terminal of 24 lines."""

TOPICS: Final = {
    "Start": "init up demo doctor eval secret check dashboard invite service",
    "Work": (
        "report review todo answer approve refuse automerge undo work page artifact data chat "
        "send task history erase"
    ),
    "Agents": "seats seat why tell ask channel run budget schedule tools workspace lesson skill "
    "mcp",
    "Inspect": "status top ps tree inflight turn events event trace spend usage alarms inbox "
    "consumer shell",
    "Operate": "apply revision",
}
"""The order of `help --all`. Other commands go to the end of the last topic."""


class _App(OrderedGroup):
    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """The usage line has both options, which leaves the screen to the commands."""
        self.format_commands(ctx, formatter)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        _write_topic(formatter, "Commands of daily work", DAILY.split())


def _write_topic(formatter: click.HelpFormatter, topic: str, names: Sequence[str]) -> None:
    width = max(map(len, app.commands))
    limit = formatter.width - width - 4
    rows = [(name.ljust(width), app.commands[name].get_short_help_str(limit)) for name in names]
    with formatter.section(topic):
        formatter.write_dl(rows)


def _all_commands() -> str:
    formatter = click.Context(app, **SETTINGS).make_formatter()
    topics = {topic: listed.split() for topic, listed in TOPICS.items()}
    named = {name for names in topics.values() for name in names}
    topics["Operate"] += [name for name in app.commands if name not in named]
    for topic, names in topics.items():
        _write_topic(formatter, topic, names)
    return f"{formatter.getvalue()}\nExit codes: {EXIT_CODES}."


@click.group(
    cls=_App, epilog=EPILOG, context_settings=SETTINGS, options_metavar="[--version] [--help]"
)
@click.version_option(__version__, "-V", "--version", message="crewlet %(version)s")
def app() -> None:
    """Run a company of AI agents that you can leave alone overnight."""


@click.command("help", epilog=examples("help --all", "help seat pause"))
@click.argument("words", nargs=-1, metavar="[COMMAND]...")
@click.option("--all", "every", is_flag=True, help="List every command, by topic.")
def help_(words: tuple[str, ...], every: bool = False) -> None:
    """Show the list of commands, or the help of one."""
    if every and not words:
        click.echo(_all_commands())
        return
    command, rest = find(app, words)
    if rest and isinstance(command, click.Group):
        raise Failed(unknown(rest[0], list(command.commands)), USAGE)
    path = " ".join(["crewlet", *words[: len(words) - len(rest)]])
    click.echo(command.get_help(click.Context(command, info_name=path, **SETTINGS)))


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
