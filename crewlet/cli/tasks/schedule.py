"""`crewlet schedule`: lists the schedules, and runs one now."""

import json
import textwrap
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common import stdout
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.output import Output, note
from crewlet.cli.common.remote_command import DONE, Args, RemoteCommand, group
from crewlet.cli.common.table import columns_of
from crewlet.cli.common.terminal import visible_lines
from crewlet.common.display_names import word
from crewlet.common.wording import argument


class _Listing(RemoteCommand):
    """Prints the answers below the table, because they have many lines."""

    def run(self, data: Path, out: Output, args: Args) -> None:
        rows = list(ask(data, self.verb, args))
        out.rows(rows, self.columns)
        if out.format != "table":
            return
        schedules = [json.loads(row) for row in rows]
        for one in schedules:
            stdout.write_text(visible_lines("".join(_results(one))))
        if not all(one.get("results_complete", True) for one in schedules):
            note("some results could not be read, so they may be missing or out of date")


def _results(row: Mapping[str, Any]) -> Iterator[str]:
    for one in row.get("results", ()):
        outcome = word("outcome", one["outcome"])
        yield f"\n{row['name']} at {one['label']}, {one['seat']}: {outcome}\n"
        for line in (one["reason"], one["work"], f"crewlet turn show {argument(one['turn_id'])}"):
            if line:
                yield textwrap.indent(f"{line}\n", "  ")
        for line in one["answer"].splitlines():
            yield f"  > {line}\n"


SCHEDULES: Final = (
    _Listing(
        words="schedule ls",
        about="List the schedules with their next times and last answers.",
        more="Times are in the schedule's time zone. OUTCOME is the result at LAST: fired "
        "(`crewlet events` has a record per seat), or no_mailbox if a target had no inbox (NOTE "
        "has the seat and the remedy). SINCE is the "
        "last change of its times; it does not fire for earlier times. Below the table is "
        "the outcome and the answer of each seat's last turn.",
        columns=columns_of("scope name cron zone target next last outcome since note", free="note"),
        examples="schedule ls\nschedule ls -o json",
    ),
    RemoteCommand(
        words="schedule run",
        about="Send a schedule's task now. Its regular times stay as they are.",
        params=(
            click.Argument(["name"]),
            click.Option(
                ["--scope"], default="", help="Its role or unit, if the name is not unique."
            ),
        ),
        columns=DONE,
        examples="schedule run sweep\nschedule run sweep --scope qa",
    ),
)

schedule = group("schedule", "Recurring tasks.", SCHEDULES)
