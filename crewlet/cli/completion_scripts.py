"""`crewlet completion`: Tab completion for bash, zsh and fish."""

import os
from pathlib import Path
from typing import Final

import click
from click.shell_completion import CompletionItem, get_completion_class

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.options import DEFAULT_DATA

VARIABLE: Final = "_CREWLET_COMPLETE"
"""Set by the completion scripts when they call crewlet for candidates."""

EPILOG: Final = """\b
Examples:
  crewlet completion bash > ~/.local/share/bash-completion/completions/crewlet
  crewlet completion fish > ~/.config/fish/completions/crewlet.fish
  eval "$(crewlet completion zsh)"       in ~/.zshrc, after compinit
"""


@click.command(epilog=EPILOG)
@click.argument("shell", type=click.Choice(("bash", "zsh", "fish")))
@click.pass_context
def completion(context: click.Context, shell: str) -> None:
    """Print the Tab completion script for bash, zsh or fish.

    It completes commands and options, and the names of seats and nodes while a node runs.
    """
    scripts = get_completion_class(shell)
    if scripts is None:
        raise click.UsageError(f"the installed version of click has no completion for {shell}")
    sink.write_text(scripts(context.find_root().command, {}, "crewlet", VARIABLE).source() + "\n")


class _Name(click.types.StringParamType):
    """The name of a seat, node or consumer; the running node lists the candidates."""

    def __init__(self, kind: str) -> None:
        self._kind = kind

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        from crewlet.cli.completion import Names

        data = Path(ctx.params.get("data") or os.environ.get("CREWLET_DATA") or DEFAULT_DATA)
        names = Names(data).of(self._kind)
        return [CompletionItem(name) for name in names if name.startswith(incomplete)]


def complete_names(command: click.Command) -> None:
    """Make every parameter below `command` that takes a name complete it from the node."""
    from crewlet.cli.completion import kind_of

    for parameter in command.params:
        if parameter.type is click.STRING and (kind := kind_of(parameter)):
            parameter.type = _Name(kind)
    for each in command.commands.values() if isinstance(command, click.Group) else ():
        complete_names(each)
