"""The demo's issue board: a file with one JSON line for each action.

It imports only the standard library, so that its MCP server starts in milliseconds.
"""

import fcntl
import json
import os
import uuid
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

type Json = dict[str, Any]

FIRST_NUMBER: Final = 12
DOCS_ITEM: Final = "Write down which screens we support"

FILES: Final = {
    "docs/devices.md": "Every page works on screens from 320 px.",
    "signup.css": "@media (max-width: 600px) { form { display: none } }",
}
"""The repository before any merge."""


class Refused(Exception):
    """The board's state does not allow the action."""


class Board:
    """Issues and pull requests. Several processes may use one file."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def actions(self) -> list[Json]:
        try:
            return _parsed(self.path.read_bytes())
        except FileNotFoundError:
            return []

    def items(self) -> list[Json]:
        return items_after(self.actions())

    def files(self) -> dict[str, str]:
        """Return the repository's files by path, with all merged pull requests applied."""
        merged = (item["files"] for item in self.items() if item["state"] == "merged")
        return FILES | {path: text for files in merged for path, text in files.items()}

    def add(self, action: str, by: str, /, **fields: Any) -> None:
        """Append an action. Raises Refused, and then writes nothing."""
        line = {**fields, "id": str(uuid.uuid4()), "action": action, "by": by}
        with open(self.path, "a+b", opener=_private) as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            file.seek(0)
            content = file.read()
            # Replay the board with the new action, only to raise Refused if it is not allowed.
            items_after([*_parsed(content), line])
            file.truncate(content.rfind(b"\n") + 1)  # a killed writer may have left half a line
            file.write(json.dumps(line).encode() + b"\n")
            file.flush()
            os.fsync(file.fileno())


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def _parsed(content: bytes) -> list[Json]:
    return [json.loads(line) for line in content.split(b"\n")[:-1]]


def items_after(actions: Iterable[Json]) -> list[Json]:
    """Return the issues and pull requests that the actions produce. Raises Refused."""
    items: dict[int, Json] = {}
    for action in actions:
        _apply(items, action)
    return list(items.values())


def _apply(items: dict[int, Json], action: Json) -> None:
    name = action["action"]
    by = action["by"]
    if name in ("open_issue", "open_pull_request"):
        number = FIRST_NUMBER + len(items)
        new = {"number": number, "title": action["title"], "author": by, "state": "open"}
        if name == "open_issue":
            new |= {"kind": "issue", "body": action["body"], "labels": [], "assignee": ""}
        else:
            _item(items, action["closes"], "issue")
            new |= {"kind": "pull", "closes": action["closes"], "files": dict(action["files"])}
            new |= {"review": ""}
        items[number] = new | {"comments": []}
    elif name == "add_comment":
        _item(items, action["number"])["comments"].append({"by": by, "text": action["text"]})
    elif name == "add_label":
        _item(items, action["number"], "issue")["labels"].append(action["label"])
    elif name == "assign":
        _item(items, action["number"], "issue")["assignee"] = action["login"]
    elif name == "push":
        pull = _open_pull(items, action["number"])
        pull["files"] |= action["files"]
        pull["review"] = ""  # it was of the earlier files
    elif name == "review":
        pull = _open_pull(items, action["number"])
        pull["review"] = "approved" if action["approve"] else "changes_requested"
        pull["comments"].append({"by": by, "text": action["text"]})
    elif name == "merge":
        pull = _open_pull(items, action["number"])
        if pull["review"] != "approved":
            raise Refused(f"#{pull['number']} has no approving review")
        pull["state"] = "merged"
        items[pull["closes"]]["state"] = "closed"
    else:
        raise Refused(f"the board has no action {name!r}")


def _open_pull(items: dict[int, Json], number: int) -> Json:
    pull = _item(items, number, "pull")
    if pull["state"] != "open":
        raise Refused(f"#{number} is already merged")
    return pull


def _item(items: dict[int, Json], number: int, kind: str = "") -> Json:
    if number not in items or kind not in ("", items[number]["kind"]):
        raise Refused(f"the board has no {kind or 'item'} #{number}")
    return items[number]
