"""`crewlet integrations`: shows what each integration delivered, and what became of it."""

from pathlib import Path
from typing import Any, Final

import click

from crewlet.cli.common import history
from crewlet.cli.common.options import remote_options
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.table import columns_of

EPILOG: Final = """\b
Examples:
  crewlet integrations                 the last 30 days
  crewlet integrations --since 1h -o json
\b
WOKE counts the deliveries that woke a seat, and MERGED the messages that joined another's turn.
DROPPED counts each delivery or recipient that was skipped. `crewlet status` has the webhooks that
were refused, such as those with a wrong signature.
"""

COLUMNS: Final = columns_of("integration deliveries woke merged dropped last_delivery:last why")


@click.command(epilog=EPILOG)
@history.window_options("deliveries")
@remote_options
def integrations(data: Path, out: Output, **args: Any) -> None:
    """Count each integration's deliveries and their outcomes."""
    row, answer = history.read(data, "integrations", args)
    if out.format == "table":
        out.rows((encode({**one, "why": _why(one)}) for one in answer["rows"]), COLUMNS)
    else:
        out.one(row)
    history.check_complete(answer["coverage"])


def _why(row: dict[str, Any]) -> str:
    return ", ".join(f"{one['reason']} ({one['count']})" for one in row["reasons"])
