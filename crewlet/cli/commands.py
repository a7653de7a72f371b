"""The commands that the shell and `crewlet` share, and the parser of a shell line."""

from collections.abc import Sequence
from typing import Any, Final

import click

from crewlet.cli.common import groups
from crewlet.cli.common.exits import OK, USAGE
from crewlet.cli.common.groups import SETTINGS, OrderedGroup, below, unknown
from crewlet.cli.common.runner import run_in, say
from crewlet.cli.common.shell_words import split_words
from crewlet.cli.decisions.review import review
from crewlet.cli.decisions.todo import answer, approve, automerge_item, refuse, todo
from crewlet.cli.decisions.undo import undo
from crewlet.cli.fleet.alarms import alarms
from crewlet.cli.fleet.apply import apply
from crewlet.cli.fleet.inspection import consumer, inbox, plain, trace
from crewlet.cli.fleet.nodes import drain, lease, node, status
from crewlet.cli.fleet.retention import retention
from crewlet.cli.fleet.revision import revision
from crewlet.cli.fleet.top import top
from crewlet.cli.knowledge.artifact import artifact
from crewlet.cli.knowledge.data import data
from crewlet.cli.knowledge.lesson import lesson
from crewlet.cli.knowledge.page import page
from crewlet.cli.knowledge.skill import skill
from crewlet.cli.people.dashboard import dashboard, invite
from crewlet.cli.people.iam import iam
from crewlet.cli.people.token import token
from crewlet.cli.records.budget import budget
from crewlet.cli.records.events import event, events
from crewlet.cli.records.integrations import integrations
from crewlet.cli.records.report import report
from crewlet.cli.records.spend import spend
from crewlet.cli.records.turn import turn
from crewlet.cli.records.usage import usage
from crewlet.cli.records.webhook import webhook
from crewlet.cli.seats.seat import seat, seats
from crewlet.cli.seats.tools import tools
from crewlet.cli.seats.workspace import workspace
from crewlet.cli.tasks.channel import ask, channel
from crewlet.cli.tasks.conversation import erase, history
from crewlet.cli.tasks.dlq import dlq
from crewlet.cli.tasks.run import run
from crewlet.cli.tasks.schedule import schedule
from crewlet.cli.tasks.send import chat, send
from crewlet.cli.tasks.task import task
from crewlet.cli.work.reads import work

OPERATING: Final = (
    send,
    task,
    history,
    erase,
    chat,
    report,
    review,
    todo,
    answer,
    approve,
    refuse,
    automerge_item,
    undo,
    seats,
    seat,
    run,
    work,
    page,
    lesson,
    skill,
    artifact,
    data,
    *plain,
    alarms,
    top,
    trace,
    inbox,
    consumer,
    events,
    event,
    turn,
    spend,
    usage,
    integrations,
    webhook,
    dlq,
    tools,
    channel,
    ask,
    apply,
    revision,
    node,
    lease,
    schedule,
    budget,
    workspace,
    retention,
    dashboard,
    iam,
    invite,
    token,
    status,
    drain,
)
"""The commands that send requests to a node, in the order that `help` lists them."""

OUTSIDE: Final = (
    "up init demo doctor secret service check schema shell backup restore eval mcp simulate "
    "version completion"
)
"""The other commands of `crewlet`, which the shell does not run."""

LEAVE: Final = ("exit", "quit")
HELP: Final = "help"

console = OrderedGroup(
    "crewlet",
    commands={str(command.name): command for command in OPERATING},
    context_settings=SETTINGS,
)


def run_line(line: str, form: str = "table") -> int | None:
    """Run one shell line and return its exit code, or None for `exit` and `quit`.

    `form` is the default output format. An unknown command is refused with suggestions; a line is
    never evaluated or passed to a system shell.
    """
    try:
        words = split_words(line)
    except ValueError as error:
        return say(str(error), USAGE)
    if words[:1] == ["crewlet"]:
        words = words[1:] or [HELP]
    if not words:
        return OK
    if words[0] in LEAVE and len(words) == 1:
        return None
    if words[0] == HELP:
        return _help([word for word in words[1:] if word != "--all"])
    if below(console, words[0]) is None:
        return _unknown(words[0], console)
    return run_in(console, words, _defaults(console, form))


def _defaults(command: click.Group, form: str) -> dict[str, Any]:
    """Return a click default map that sets `-o` of every command to `form`."""
    named = {name: below(command, name) for name in (*command.commands, *groups.SYNONYMS)}
    return {
        name: _defaults(each, form) if isinstance(each, click.Group) else {"out": form}
        for name, each in named.items()
        if each is not None
    }


def find(words: Sequence[str]) -> tuple[click.Command, Sequence[str]]:
    """Return the command that the words name, and the remaining words."""
    return groups.find(console, words)


def _help(words: Sequence[str]) -> int:
    command, rest = find(words)
    if rest and isinstance(command, click.Group):
        return _unknown(rest[0], command)
    if rest:
        return _help(words[: -len(rest)])
    if command is console:
        click.echo(_overview())
    else:
        path = " ".join(["crewlet", *words])
        click.echo(command.get_help(click.Context(command, info_name=path, **SETTINGS)))
    return OK


def _overview() -> str:
    lines = [
        "Commands (the same as those of `crewlet`; `help COMMAND` shows examples):",
        "",
    ]
    for name, command in console.commands.items():
        inside = command.commands.items() if isinstance(command, click.Group) else ()
        verbs = [(f"{name} {verb}", each) for verb, each in inside] or [(name, command)]
        lines += [f"  {verb:<14}  {each.get_short_help_str(78)}" for verb, each in verbs]
    lines += ["", f"  {'help [COMMAND]':<16}Show this list, or the help of one command."]
    lines += [f"  {'exit':<16}Leave the shell (Ctrl-D)."]
    return "\n".join(lines)


def _unknown(word: str, group: click.Group) -> int:
    if group is console and word in OUTSIDE.split():
        return say(f"run `crewlet {word}` outside this shell", USAGE)
    return say(unknown(word, list(group.commands), groups.with_nouns(group, word)), USAGE)
