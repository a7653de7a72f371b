"""Prints the entries of a turn for `crewlet turn show --follow` and `crewlet seat log`."""

from __future__ import annotations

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

_OWN_NOTE: Final = re.compile(r"[a-z_]+: \{|draft: |read_up_to: ")
_RESULT: Final = re.compile(r"row (\d+): ")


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

    A Python handler logs no `call` rows, so its writes stay.
    """
    shown = {one["text"].partition(" ")[0] for one in lines if one["kind"] == "call"}
    shown.add("post_answer")  # the row `end` has the answer
    repeats = {
        one["position"]
        for one in lines
        if one["kind"] == "begun" and one["text"].partition(" ")[0] in shown
    }
    hidden: set[int] = set()
    for line in lines:
        result = _RESULT.match(line["text"])
        if line["kind"] == "succeeded" and result and int(result[1]) in repeats:
            hidden |= {line["position"], int(result[1])}
        elif line["kind"] == "note" and _OWN_NOTE.match(line["text"]):
            hidden.add(line["position"])
    return (one for one in lines if one["position"] not in hidden and one["kind"] != "definition")


def entry_text(entry: Mapping[str, Any]) -> str:
    """A heading and the indented text, so that no text can pass for an entry."""
    heading = " ".join(filter(None, map(entry.get, ("kind", "tool", "status"))))
    body = textwrap.indent(visible_lines(entry["text"]).rstrip(), "    ")
    return f"{' '.join(visible_lines(heading).split())}\n{body}\n"
