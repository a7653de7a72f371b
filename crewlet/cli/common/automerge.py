"""Asks in a terminal whether to keep `automerge`, before a person's text ends it.

An answer or a correction ends `automerge`, because it may say "stop".
"""

import json
import sys
from contextlib import suppress
from pathlib import Path

import click

from crewlet.cli.common.exits import Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.terminal import visible


def giver_in(data: Path, conversation: str, handle: str = "") -> str:
    """Return whose `automerge` covers a seat's conversation or the item `tracker:KEY`, or ''."""
    with suppress(Failed):  # the command's own call reports the error
        chat = {"conversation": conversation, "handle": handle}
        (row,) = map(json.loads, ask(data, "workspace.automerge_in", chat))
        return str(row["automerge"])
    return ""


def wants_to_keep(data: Path, conversation: str, handle: str = "", *, comment: str = "") -> bool:
    """Ask whether to keep `automerge`, if it is set there and a person is at the terminal.

    A `comment` that is only thanks or a command needs no question.
    """
    if not (conversation and sys.stdin.isatty() and sys.stderr.isatty()):
        return False
    chat = conversation.partition(":")[2]
    if comment and not _is_words(comment, chat):
        return False
    if not (giver := giver_in(data, conversation, handle)):
        return False
    ends = visible(f"This ends the automerge that {giver} has set for {chat}.")
    question = f"{ends}\nKeep it, so that the work still merges by itself (--automerge)?"
    return click.confirm(question, default=False, err=True)


def _is_words(comment: str, key: str) -> bool:
    # Imported here, so that a command without a terminal does not load it.
    from crewlet.features.approvals.grammar import read_comment

    read = read_comment(comment, key=key)
    return read.meaning == "words" and not read.automerge
