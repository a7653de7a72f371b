"""Tab completion in the shell: commands, options, and the names of seats and nodes."""

import contextlib
import shlex
import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import click
from prompt_toolkit.completion import CompleteEvent, Completer, Completion
from prompt_toolkit.document import Document

from crewlet.cli.commands import HELP, LEAVE, console, find

CACHE_S: Final = 5.0
"""Seconds that names are cached. Seats and nodes change rarely."""

KINDS: Final = {
    "handle": "seat",
    "node": "node",
    "consumer": "consumer",
    "project": "project",
    **dict.fromkeys(("key", "blocked_by", "add_blocked_by", "remove_blocked_by"), "item"),
    **dict.fromkeys(("assignee", "ask", "asked_of", "add_followers"), "colleague"),
    **dict.fromkeys(("followers", "remove_followers"), "colleague"),
}
"""The kind of name that completes an argument, by argument name."""

_RECENT_ITEMS: Final = {
    "verb": "work.ls",
    "args": {"order": "changed", "limit": 200, "read_level": "stale"},
}


class Names:
    """A cache of the names that complete arguments, fetched from the node on demand."""

    def __init__(self, data: Path) -> None:
        self._data = data
        self._by_kind: dict[str, list[str]] = {}
        self._fetched_at: float | None = None

    def of(self, kind: str) -> list[str]:
        """Return the names of one of the KINDS; empty if the node is down."""
        now = time.monotonic()
        if self._fetched_at is None or now - self._fetched_at > CACHE_S:
            self._fetched_at = now
            self._by_kind = self._fetch()
        if kind == "item" and kind not in self._by_kind:
            replies = self._call("state.read", _RECENT_ITEMS)
            self._by_kind[kind] = [item["key"] for reply in replies for item in reply["items"]]
        return self._by_kind.get(kind, [])

    def _fetch(self) -> dict[str, list[str]]:
        by_kind: dict[str, list[str]] = {}
        for row in self._call("names", {}):
            by_kind.setdefault(str(row["kind"]), []).append(str(row["name"]))
        return by_kind

    def _call(self, verb: str, args: Mapping[str, object]) -> list[dict[str, Any]]:
        from actors.admin import AdminClient, CallFailed, NoAnswer, NotRunning

        with contextlib.suppress(NotRunning, CallFailed, NoAnswer, OSError):
            rows = AdminClient(self._data).call(verb, args)
            return [row for row in rows if isinstance(row, dict)]
        return []


class Verbs(Completer):
    """Completes one line of the shell."""

    def __init__(self, names: Names) -> None:
        self._names = names

    def get_completions(
        self, document: Document, complete_event: CompleteEvent
    ) -> Iterator[Completion]:
        for word, about, prefix in self.proposals(document.text_before_cursor):
            yield Completion(f"{word} ", -len(prefix), display=word, display_meta=about)

    def proposals(self, text: str) -> Iterator[tuple[str, str, str]]:
        """Yield each candidate word with its description and the prefix already typed."""
        try:
            words = shlex.split(text)
        except ValueError:
            return  # inside quotes: free text
        prefix = words.pop() if words and not text[-1:].isspace() else ""
        for word, about in self._next(words, prefix):
            if word.startswith(prefix):
                yield word, about, prefix

    def _next(self, words: list[str], prefix: str) -> Iterable[tuple[str, str]]:
        """Return the words that may follow `words`, each with its description."""
        helping = words[:1] == [HELP]
        command, rest = find(words[1:] if helping else words)
        if isinstance(command, click.Group):
            return [] if rest else _verbs(command, helping=helping)
        if helping:
            return []
        return self._parameters(command, rest, prefix)

    def _parameters(
        self, command: click.Command, rest: Iterable[str], prefix: str
    ) -> list[tuple[str, str]]:
        typed = list(rest)
        if prefix.startswith("-"):
            options = [each for each in command.params if isinstance(each, click.Option)]
            return [(each.opts[-1], each.help or "") for each in options]
        if typed and typed[-1].startswith("-"):
            return self._values(_option(command, typed[-1]))
        arguments = [each for each in command.params if isinstance(each, click.Argument)]
        at = len(_positional(command, typed))
        return self._values(arguments[at] if at < len(arguments) else None)

    def _values(self, parameter: click.Parameter | None) -> list[tuple[str, str]]:
        if parameter is None:
            return []
        if isinstance(parameter.type, click.Choice):
            return [(str(choice), "") for choice in parameter.type.choices]
        kind = kind_of(parameter)
        return [(name, kind) for name in self._names.of(kind)] if kind else []


def kind_of(parameter: click.Parameter) -> str:
    """Return the kind of name that the parameter takes, or an empty text."""
    if "--on" in parameter.opts:
        return "node"
    if {"--yes", "--seat"} & set(parameter.opts):  # as in `seat retire dev --yes dev`
        return "seat"
    if parameter.name == "parent" and parameter.metavar == "KEY":
        return "item"
    return KINDS.get(parameter.name or "", "")


def _verbs(group: click.Group, *, helping: bool) -> list[tuple[str, str]]:
    commands = [(name, each.get_short_help_str(60)) for name, each in group.commands.items()]
    shell_words = (HELP, *LEAVE) if group is console and not helping else ()
    return [*commands, *((word, "") for word in shell_words)]


def _option(command: click.Command, word: str) -> click.Option | None:
    """Return the option named `word` if it takes a value."""
    for each in command.params:
        if isinstance(each, click.Option) and word in each.opts and not each.is_flag:
            return each
    return None


def _positional(command: click.Command, words: Iterable[str]) -> list[str]:
    """Return the positional arguments, without options and their values."""
    positional: list[str] = []
    skip = False
    for word in words:
        if skip:
            skip = False
        elif word.startswith("-") and len(word) > 1:
            skip = _option(command, word) is not None
        else:
            positional.append(word)
    return positional
