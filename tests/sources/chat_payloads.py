"""Loads Slack and Mattermost fixtures, local and shared, with their expected results."""

import json
import os
from pathlib import Path
from typing import Any

from crewlet.sources import Notification, Skip, parse

OWN = Path(__file__).parent / "fixtures" / "chat"
ROOT = Path(__file__).resolve().parents[2]
SHARED = Path(os.environ.get("CREWLET_WEBHOOK_DATA") or ROOT.parent / "shared/data/webhooks")
JSON = {"Content-Type": "application/json"}
CHATS = ("slack", "mattermost")


def own(vendor: str) -> dict[str, dict[str, Any]]:
    """Return the payload and expected result of each local fixture, by name."""
    return json.loads((OWN / f"{vendor}.json").read_text())


def payload(vendor: str, name: str) -> Any:
    return own(vendor)[name]["payload"]


def read_all(vendor: str, value: object) -> list[Notification | Skip]:
    return parse(vendor, JSON, json.dumps(value).encode())


def read(vendor: str, value: object) -> Notification:
    """Return the payload's notification: the first result, which a skip may follow."""
    first = read_all(vendor, value)[0]
    assert isinstance(first, Notification), first
    return first


def read_own(vendor: str, name: str) -> Notification:
    return read(vendor, payload(vendor, name))


def shared_rows(vendor: str) -> dict[str, dict[str, Any]]:
    """Return the rows of the shared expect.json by file name, or {} without shared data."""
    if not SHARED.is_dir():
        return {}
    rows = json.loads((SHARED / "expect.json").read_text())
    return {
        name.removeprefix(f"{vendor}/"): row
        for name, row in rows.items()
        if name.startswith(f"{vendor}/")
    }


def facts(found: Notification) -> dict[str, object]:
    """Return a notification as an expect.json row. Keys have no source prefix."""
    return {
        "event": found.event_type,
        "key": found.partition_key.removeprefix(f"{found.source}:"),
        "identity": found.conversation_identity.removeprefix(f"{found.source}:"),
        "sender": found.sender,
        "addressed": list(found.addressed),
        "verdict": found.verdict.upper(),
    }
