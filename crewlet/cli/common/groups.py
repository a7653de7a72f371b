"""The command group of crewlet: ordered help, synonyms, and free text that begins with a dash."""

import re
from collections.abc import Sequence
from typing import Any, Final

import click

SETTINGS: Final[dict[str, Any]] = {
    "help_option_names": ["-h", "--help"],
    "max_content_width": 100,
}

SYNONYMS: Final = {
    "ls": "list",
    "list": "ls",
    "stop": "drain",
    "create": "new",
    "view": "show",
    "edit": "set",
}
"""Words that work in place of a command of the same group."""

HINTS: Final = {
    "start": "`crewlet up` starts a node",
    "restart": "`crewlet stop` stops the node, and `crewlet up` with the same options starts it",
    "logs": "the log is the output of `crewlet up`; `crewlet events` shows what happened",
}
"""What to use for words that other tools have as commands."""

FREE_TEXT: Final = frozenset({"text", "brief", "reason", "title"})
"""The names of the arguments that take any text."""

_IF_REMOVED: Final = "If an upgrade has removed it, crewlet's CHANGELOG.md has the step."

_OPTION: Final = re.compile(r"--?[A-Za-z][\w-]*(=.*)?", re.DOTALL)


class OrderedGroup(click.Group):
    """A group that lists its commands in the order they were added, and knows their synonyms."""

    listing: click.Command | None = None
    """The command that `ls` runs if it is outside the group, as `seats` is outside `seat`."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(self.commands)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        return below(self, cmd_name)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if ctx.parent is None and args[0] in HINTS and not ctx.resilient_parsing:
            raise click.UsageError(f"No such command {args[0]!r}: {HINTS[args[0]]}.", ctx)
        try:
            name, command, rest = super().resolve_command(ctx, args)
        except click.NoSuchOption:
            raise
        except click.UsageError as error:
            raise click.UsageError(f"{error.format_message()}\n{_IF_REMOVED}", ctx) from None
        if command is not None and takes_free_text(command):
            rest = _with_texts_last(command, rest)
        return name, command, rest


def below(command: click.Command, word: str) -> click.Command | None:
    """Return the subcommand that `word` names, directly or as a synonym."""
    if not isinstance(command, click.Group):
        return None
    subcommand = command.commands.get(word) or command.commands.get(SYNONYMS.get(word, ""))
    if subcommand is None and word in ("ls", "list") and isinstance(command, OrderedGroup):
        return command.listing
    return subcommand


def find(root: click.Command, words: Sequence[str]) -> tuple[click.Command, Sequence[str]]:
    """Return the command that the first words name, and the remaining words."""
    for at, word in enumerate(words):
        if (subcommand := below(root, word)) is None:
            return root, words[at:]
        root = subcommand
    return root, ()


def with_nouns(group: click.Group, verb: str) -> list[str]:
    """Return the commands whose second word is `verb`, such as `seat pause` for `pause`."""
    return [f"{noun} {verb}" for noun, command in group.commands.items() if below(command, verb)]


def unknown(word: str, known: Sequence[str], meant: Sequence[str] = ()) -> str:
    """Return the message for a word that is not a command. It suggests `meant` or similar words."""
    import difflib

    near = meant[:3] or difflib.get_close_matches(word, known, n=3)
    hint = f"did you mean {' or '.join(near)}? " if near else ""
    hint = f"{HINTS[word]}; " if word in HINTS else hint
    return f"unknown command {word[:40]!r}; {hint}`help --all` lists them"


def takes_free_text(command: click.Command) -> bool:
    """True if one of the command's arguments is free text."""
    return any(
        isinstance(each, click.Argument) and each.name in FREE_TEXT for each in command.params
    )


def _with_texts_last(command: click.Command, words: list[str]) -> list[str]:
    """Move the arguments behind `--`, so that click does not read `- fix it` as an option.

    A word with the form of an option stays one: a mistyped option must not become a task.
    """
    options_with_value = {
        name
        for each in command.params
        if isinstance(each, click.Option) and not each.is_flag
        for name in each.opts
    }
    options: list[str] = []
    arguments: list[str] = []
    rest = iter(words)
    for word in rest:
        if word == "--":
            arguments += rest
        elif word in options_with_value:
            if (value := next(rest, None)) is None:
                return words  # click reports the missing value
            options += (word, value)
        else:
            (options if _OPTION.fullmatch(word) else arguments).append(word)
    return [*options, "--", *arguments] if any(a.startswith("-") for a in arguments) else words
