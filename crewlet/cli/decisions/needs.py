"""Fetches from the node what waits for a person, for `crewlet todo` and `crewlet review`.

That list, the person's inbox, has merges, tool calls to approve, questions and failures.
"""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from crewlet.cli.common.exits import REFUSED, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.output import note
from crewlet.cli.common.terminal import visible
from crewlet.cli.decisions.todo_items import item_rows

type Row = Mapping[str, Any]


def needs(data: Path, person: str | None = None) -> list[dict[str, Any]]:
    """Return the rows of the inbox. If a part could not be read, print a note about it."""
    try:
        (report,) = map(json.loads, ask(data, "report", {"person": person or "", "history": False}))
    except Failed as failed:
        # If an agent's turn runs this command, the node may refuse the report. Then list only the
        # waiting requests and items, which a turn may read.
        if failed.code != REFUSED:
            raise
        return [*map(json.loads, ask(data, "todo")), *item_rows(data, person)]
    missing = report["coverage"]["missing"]
    if "requests" in missing:
        raise Failed(visible(missing["requests"]))
    for part, reason in missing.items():
        note(visible(f"the {part} are missing: {reason}"))
    if report["coverage"]["omitted"]:
        note("some items may be left out; `crewlet work ls` has all")
    return list(report["needs_you"])


def reviews(data: Path, of: str = "") -> list[Row]:
    """Return the branches that wait for a yes. `of` limits them to one item's key or request id."""
    return [json.loads(row) for row in ask(data, "workspace.review", {"of": of})]
