"""Commands that inspect a node.

They are `tree`, `ps`, `consumer ls`, `inflight`, `inbox peek`, `why`, `trace` and `tell`.
"""

from typing import Final

import click

from crewlet.cli.common.remote_command import DONE, RemoteCommand, given_only, group, handle
from crewlet.cli.common.table import Column, Row, columns_of

COMMANDS: Final = ("describe", "quiesce", "unquiesce", "hold", "lift")

CONSUMERS: Final = columns_of("consumer box state held running")


def _indented(row: Row) -> Row:
    level = row.get("level")
    indent = level if isinstance(level, int) else 0
    return {**row, "name": "  " * indent + str(row.get("name"))}


def _trace_row(row: Row) -> Row:
    """Format a row of `trace on`. `given` is the input that caused the change of state."""
    effects = row.get("effects")
    words = ", ".join(map(str, effects)) if isinstance(effects, list) else ""
    missed = row.get("missed")
    return {**row, "effects": words, "given": f"({missed} missed)" if missed else row.get("given")}


def _with_text(row: Row) -> Row:
    """Show what the message says, if it has a text."""
    if not row.get("text"):
        return row
    return {**row, "summary": ": ".join(str(row[key]) for key in ("sender", "text") if row[key])}


PLAIN: Final = (
    RemoteCommand(
        words="tree",
        about="Show the actors of a node, parents before children.",
        more="DEPTH counts an actor's queued messages, EFFECTS its pending I/O operations.",
        columns=columns_of("name:actor kind state depth restarts effects timers"),
        shown=_indented,
        examples="tree\ntree -o jsonl | jq 'select(.restarts > 0)'",
    ),
    RemoteCommand(
        words="ps",
        about="List the turns that run on a node.",
        columns=columns_of("seat state for_s turn_id conversation overdue"),
        examples="ps\nps --on n2",
    ),
    RemoteCommand(
        words="inflight",
        about="List the deliveries that a node has not settled yet.",
        columns=columns_of("handle position count held_s topic"),
        examples="inflight",
    ),
    RemoteCommand(
        words="why",
        about="Explain why a seat is not working, main reason first.",
        more="Checks the seat's holds, owner, mailbox, running turn and oldest message.",
        params=(handle(),),
        columns=(Column("code", "why"), Column("text", "in words")),
        examples="why dev\nwhy dev -o json | jq -r '.[0].code'",
    ),
    RemoteCommand(
        words="tell",
        about="Send a control command to a consumer.",
        more="CONSUMER is a seat's handle or `router`. Every command can be undone.",
        params=(
            click.Argument(["consumer"]),
            click.Argument(["command"], type=click.Choice(COMMANDS)),
            click.Option(["--box"], default="", help="inbox (default), control or reflect."),
            click.Option(["--reason"], default="operator", help="The name of the hold."),
        ),
        columns=CONSUMERS,
        examples="tell router quiesce\ntell dev hold --box reflect --reason slow",
    ),
)

CONSUMER: Final = (
    RemoteCommand(
        words="consumer ls",
        about="List the consumers of a node and their states.",
        columns=CONSUMERS,
        examples="consumer ls\nconsumer ls -o jsonl | jq 'select(.attached | not)'",
    ),
)

INBOX: Final = (
    RemoteCommand(
        words="inbox peek",
        about="Show a seat's oldest messages without consuming them.",
        more="This does not count as a delivery. HANDED_OUT means delivered at least once.",
        params=(
            handle(),
            click.Argument(
                ["most"], type=click.IntRange(1, 100), required=False, default=10, metavar="[N]"
            ),
            click.Option(["--whole"], is_flag=True, help="Include the complete events."),
            click.Option(
                ["--box"],
                type=click.Choice(("inbox", "control", "reflect")),
                help="The seat's mailbox; its inbox if omitted.",
            ),
        ),
        columns=columns_of(
            "position waits_s handed_out type event_id size summary",
            free="summary",
            spare="handed_out size event_id",
        ),
        prepared=given_only,
        shown=_with_text,
        examples="inbox peek dev\ninbox peek dev 1 --whole -o json\ninbox peek dev --box reflect",
    ),
)

TRACE: Final = (
    RemoteCommand(
        words="trace on",
        about="Watch a seat's state changes until Ctrl-C or trace off.",
        more="Each row has the mailbox, the input, the states before and after, and the effects.",
        params=(handle(),),
        columns=(
            Column("at", "time", least=27),
            Column("box", least=7),
            Column("given", least=11),
            Column("before", least=11),
            Column("after", least=11),
            Column("effects"),
        ),
        shown=_trace_row,
        follows=True,
        examples="trace on dev\ntrace on dev -o jsonl",
    ),
    RemoteCommand(
        words="trace off",
        about="End all traces of a seat, including those of other users.",
        params=(handle(),),
        columns=DONE,
        examples="trace off dev",
    ),
)

plain: Final = tuple(spec.command() for spec in PLAIN)
consumer = group("consumer", "The consumers that read a node's mailboxes.", CONSUMER)
inbox = group("inbox", "The messages that wait for a seat.", INBOX)
trace = group("trace", "Live state changes of a seat.", TRACE)
