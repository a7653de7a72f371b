"""`crewlet run`: inspects and stops long runs, and reports their results."""

import json
import threading
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.options import examples, remote_options
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.remote_command import (
    DONE,
    Args,
    RemoteCommand,
    given_only,
    group,
    handle,
    page_options,
)
from crewlet.cli.common.stdin import piped_text
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.transcript import POLL_S, entry_text
from crewlet.cli.common.waiting import may_ask_again

ROWS: Final = columns_of("handle run_id state holds since waits_for text", free="text")

EPILOG: Final = """\b
An agent program's turn is a run, and so is the work of a handler that returns Suspend(run_id).
The seat takes no new messages until the run has ended.
\b
Examples:
  crewlet run ls
  crewlet run logs dev run-5e0c41d7a2 --follow
  crewlet run complete dev build-17 "all green"
  crewlet run answer dev approval-3f9c0a11d2 yes
"""


def _name_questions(data: Path, args: Args) -> None:
    """Mention the open questions on items. They are no runs, so the list does not have them."""
    with suppress(Failed):
        (report,) = map(json.loads, ask(data, "report", {"history": False}))
        for row in report["needs_you"]:
            if row["kind"] == "asked" and args.get("handle", "") in ("", row["handle"]):
                note(f"a question waits on {row['id']}: {row['command']}")


def _run_id() -> click.Argument:
    return click.Argument(["run_id"], metavar="RUN")


def _text(name: str, *, required: bool = False) -> click.Argument:
    return click.Argument(
        ["text"], metavar=name, required=required, default=None if required else ""
    )


def _read(args: Args) -> Args:
    """Replace `-` with standard input, because a result may be too long for a command line."""
    return {**args, "text": piped_text().strip()} if args["text"] == "-" else args


@click.command(
    epilog=examples("run logs dev run-5e0c41d7a2", "run logs dev run-5e0c41d7a2 --follow")
)
@click.argument("handle")
@click.argument("run_id", metavar="RUN")
@click.option("-f", "--follow", is_flag=True, help="Go on until the run ends, across restarts.")
@remote_options
def logs(handle: str, run_id: str, follow: bool, data: Path, out: Output) -> None:
    """Print what a run's turn has said and done."""
    entries = _entries(data, {"handle": handle, "run_id": run_id}, follow=follow)
    if out.format != "table":
        out.stream(map(encode, entries), ())
        return
    for entry in entries:
        sink.write_text(entry_text(entry))


def _entries(data: Path, run: Args, *, follow: bool) -> Iterator[Mapping[str, Any]]:
    """Yield the transcript of a run's turn. With `follow`, go on until the run has ended."""
    shown = json.loads(next(ask(data, "run.show", run)))
    request = {"id": shown["turn_id"], "seat": run["handle"], "after": 0}
    while True:
        try:
            is_over = not follow or json.loads(next(ask(data, "run.show", run)))["ended_at"]
            page = json.loads(next(ask(data, "turn.transcript", request)))
        except Failed as failure:
            if not (follow and may_ask_again(failure, data, shown.get("deadline"))):
                raise
            continue
        yield from page["steps"]
        request["after"] = page["after"]
        if not page["more"]:
            if is_over:
                return
            threading.Event().wait(POLL_S)


ACTS: Final = (
    RemoteCommand(
        words="run ls",
        about="List the runs of a seat, or of all seats.",
        more="Finished runs are listed for one day.",
        params=(
            click.Argument(["handle"], required=False, default=""),
            *page_options("finished runs"),
        ),
        prepared=given_only,
        columns=ROWS,
        then=_name_questions,
        examples="run ls\nrun ls dev -o json",
    ),
    RemoteCommand(
        words="run show",
        about="Show a run with its turn, question and result.",
        params=(handle(), _run_id()),
        examples="run show dev build-17",
    ),
    logs,
    RemoteCommand(
        words="run stop",
        about="Stop a run. Its seat goes on with other messages.",
        more="A program is ended, and its messages are not tried again. Any other run fails; "
        "crewlet cannot end its worker.",
        params=(handle(), _run_id()),
        columns=DONE,
        examples="run stop dev run-5e0c41d7a2",
    ),
    RemoteCommand(
        words="run complete",
        about="Report that a run succeeded, with its result.",
        more="The result goes to the seat's inbox, in the conversation of the suspended turn. "
        "The seat continues when no other run holds it. `-` reads standard input.",
        params=(handle(), _run_id(), _text("[RESULT]")),
        columns=DONE,
        prepared=_read,
        examples="run complete dev build-17 'all green'\n"
        "run complete dev build-17 -   read the result from standard input",
    ),
    RemoteCommand(
        words="run fail",
        about="Report that a run failed, with the reason.",
        more="The seat receives the reason. Also use this for a run whose worker is gone.",
        params=(handle(), _run_id(), _text("[REASON]")),
        columns=DONE,
        prepared=_read,
        examples="run fail dev build-17 'the machine is gone'",
    ),
    RemoteCommand(
        words="run ask",
        about="Park a run on a question; its seat continues meanwhile.",
        more="The next message in the run's conversation is the answer and starts no turn. "
        "crewlet does not post the question; the worker must do that.",
        params=(
            handle(),
            _run_id(),
            _text("QUESTION", required=True),
            click.Option(
                ["--of"],
                multiple=True,
                metavar="HUMAN",
                help="Accept an answer only from this human seat. May be repeated.",
            ),
        ),
        columns=DONE,
        prepared=lambda args: given_only(_read(args)),
        examples="run ask dev build-17 'Which branch?'",
    ),
    RemoteCommand(
        words="run answer",
        about="Approve or refuse a call, or answer a run's question.",
        more="Only `yes` approves: it releases the call that `run show` shows, once. Any other "
        "text refuses it and is passed to the agent. For a conversation that the loop guard "
        "holds, `no` drops the waiting messages and any other answer resumes it. The processes "
        "of a turn cannot run this command.",
        params=(handle(), _run_id(), _text("yes|no|TEXT", required=True)),
        columns=DONE,
        prepared=_read,
        examples="run answer dev approval-3f9c0a11d2 yes\n"
        "run answer dev approval-3f9c0a11d2 'no, wait for the tests'",
    ),
    RemoteCommand(
        words="run take",
        about="Take the answer to a run's question and resume the run.",
        more="The run keeps the answer until it is taken; if the run ends first, the answer goes "
        "to the seat's inbox. Repeating the command shows the same answer.",
        params=(handle(), _run_id()),
        examples="run take dev build-17",
    ),
)

run = group("run", "Inspect and stop long runs, and report their results.", ACTS, EPILOG)
