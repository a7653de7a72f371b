"""Reads the tracker's rows of `crewlet todo`, for a caller that is refused the report."""

import json
from pathlib import Path
from typing import Final

from crewlet.cli.common.exits import USAGE, Failed
from crewlet.cli.common.node_client import ask
from crewlet.cli.common.output import note
from crewlet.cli.common.state import Json, StateCall
from crewlet.cli.common.terminal import visible

MAX_ROWS: Final = 100
"""The most rows that are listed of each kind."""


def item_rows(data: Path, person: str | None) -> list[Json]:
    """Return the items with a question to `person`, those in review, and the person's own.

    Each item is listed once. Without `person`, it is the only human, or else the caller.
    """
    (status,) = map(json.loads, ask(data, "status"))
    if "tracker" not in status.get("domains", ()):
        return []
    humans = [
        row["handle"] for row in map(json.loads, ask(data, "seats")) if row["kind"] == "human"
    ]
    if person is not None and person not in humans:
        known = ", ".join(humans[:20]) or "none"
        raise Failed(visible(f"{person[:64]!r} is no human seat; there are: {known}"), USAGE)
    me = person or (humans[0] if len(humans) == 1 else "me")
    filters = {
        "asked": {"asked_of": me},
        "review": {"state": "review"},
        "assigned": {"assignee": me},
    }
    rows: dict[str, Json] = {}
    for kind, wanted in filters.items():
        try:
            reply = StateCall(data, False, {}).read(
                "work.ls", {**wanted, "limit": MAX_ROWS, "read_level": "stale"}
            )
        except Failed as error:
            if "me" not in wanted.values():
                note(f"the tracker's rows are missing: {error}")
                break
            # The tracker may not know who `me` is. Give the hint only once, at the first filter.
            if humans and kind == "asked":
                note("to see your own items too, give --person HANDLE")
            continue
        for item in reply["items"]:
            rows.setdefault(item["key"], _row(kind, item))
        if reply["next"] is not None:
            note(f"only {MAX_ROWS} rows of the kind `{kind}` are listed; `crewlet work ls` has all")
    return list(rows.values())


def _row(kind: str, item: Json) -> Json:
    return {
        "kind": kind,
        "id": item["key"],
        "handle": item["assignee"] or "",
        "conversation": f"tracker:{item['key']}",
        "text": item["title"],
        "tool": "",
    }
