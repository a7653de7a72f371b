"""`crewlet schedule`: lists the schedules, and runs one now."""

from __future__ import annotations

from typing import Final

import click

from crewlet.cli.remote_command import DONE, RemoteCommand, group
from crewlet.cli.table import columns_of

SCHEDULES: Final = (
    RemoteCommand(
        words="schedule ls",
        about="List the schedules with their next and last times.",
        more="Times are in the schedule's time zone. OUTCOME is the result at LAST: fired "
        "(`crewlet events` has a record per seat), no_mailbox if a target had no inbox (NOTE has "
        "the seat and the remedy), or skipped_catchup if no scheduler ran in time. SINCE is the "
        "schedule's last change; it does not fire for earlier times.",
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
