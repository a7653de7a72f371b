"""Prints the entries of a turn for `crewlet turn show --follow` and `crewlet seat log`."""

import json
import re
import textwrap
import threading
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from crewlet.cli.common.node_client import ask
from crewlet.cli.common.terminal import visible_lines

POLL_S: Final = 0.3

_BOOKKEEPING_NOTE: Final = re.compile(r"[a-z_]+: \{|draft: |read_up_to: ")
"""The start of a note that the node wrote for its own bookkeeping."""
_RESULT: Final = re.compile(r"row (\d+): ")
"""The start of a result's row. Group 1 is the position of the `begun` row that it ends."""


def entries_of(data: Path, turn_id: str) -> Iterator[Mapping[str, Any]]:
    """Yield a turn's entries as they happen, until it no longer runs."""
    request: dict[str, object] = {"id": turn_id}
    while True:
        (row,) = ask(data, "turn.transcript", request)
        page = json.loads(row)
        yield from page["steps"]
        if not (page["more"] or page["running"]):
            return
        request |= {"after": page["after"], "seat": page["seat"]}
        if not page["more"]:
            threading.Event().wait(POLL_S)


def without_bookkeeping(lines: Sequence[Mapping[str, Any]]) -> Iterator[Mapping[str, Any]]:
    """Leave out the node's notes, tool definitions, and the second record of a successful write.

    A model's write is logged twice: as a `call` row, and as a `begun` row with its `succeeded` row.
    The pair is left out. A Python handler logs no `call` rows, so its pairs stay.
    """
    tools_with_call_row = {one["text"].partition(" ")[0] for one in lines if one["kind"] == "call"}
    tools_with_call_row.add("post_answer")  # the row `end` has the answer
    repeats = {
        one["position"]
        for one in lines
        if one["kind"] == "begun" and one["text"].partition(" ")[0] in tools_with_call_row
    }
    hidden: set[int] = set()
    for line in lines:
        result = _RESULT.match(line["text"])
        if line["kind"] == "succeeded" and result and int(result[1]) in repeats:
            hidden |= {line["position"], int(result[1])}
        elif line["kind"] == "note" and _BOOKKEEPING_NOTE.match(line["text"]):
            hidden.add(line["position"])
    return (one for one in lines if one["position"] not in hidden and one["kind"] != "definition")


def entry_text(entry: Mapping[str, Any]) -> str:
    """Return an entry's heading and its text, indented so that it cannot imitate another entry."""
    heading = " ".join(filter(None, map(entry.get, ("kind", "tool", "status"))))
    body = textwrap.indent(visible_lines(entry["text"]).rstrip(), "    ")
    return f"{' '.join(visible_lines(heading).split())}\n{body}\n"
