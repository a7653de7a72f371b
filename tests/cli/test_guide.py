"""Every command has its help, and the page on the command line names only options that exist."""

import re
from collections.abc import Iterator
from pathlib import Path

import click

from crewlet.cli.app import app

GUIDE = Path(__file__).parents[2] / "docs" / "reference" / "command-line.md"


def commands(group: click.Group, head: str = "") -> Iterator[tuple[str, click.Command]]:
    for name, command in group.commands.items():
        if isinstance(command, click.Group):
            yield from commands(command, f"{head}{name} ")
        else:
            yield head + name, command


def test_every_command_has_a_short_help_and_the_shared_options():
    for name, command in commands(app):
        assert len(command.get_short_help_str(80)) > 15, name
        assert not command.get_short_help_str(70).endswith("..."), name
        options = {option for parameter in command.params for option in parameter.opts}
        if name in ("help", "completion", "mcp"):
            continue
        assert "-o" in options, name
        assert ("--data" in options) is (
            name not in ("init", "check", "eval", "schema", "simulate", "version")
        ), name


def test_the_options_of_the_guide_exist():
    known = {
        option
        for _, command in commands(app)
        for parameter in command.params
        for option in parameter.opts
    }
    assert set(re.findall(r"(?<![\w-])--[a-z]+(?:-[a-z]+)*", GUIDE.read_text())) <= known | {
        "--help",
        "--version",
        "--force",
    }


def test_every_option_has_help_and_every_command_has_an_example():
    """The guide promises that `--help` shows both."""
    for name, command in commands(app):
        for option in (each for each in command.params if isinstance(each, click.Option)):
            assert option.help, (name, option.opts)
        assert re.search(rf"^.* crewlet {name}", command.epilog or "", re.MULTILINE), name
