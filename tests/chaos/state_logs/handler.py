"""The handler of the run: it reads each item that woke it and records what it saw.

It is copied beside the company file and imported there, so it imports nothing from the tests.
"""

import json
import os
from typing import Any

_FILE = os.open(
    os.environ.get("CHAOS_RECORD", os.devnull), os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600
)


async def work(turn: Any) -> str:
    for event in turn.events:
        if event.metadata["reason"] == "assigned":
            item = await turn.work.get(event.metadata["key"])
            line = {
                "turn": turn.turn_id,
                "seat": turn.seat.handle,
                "trigger": event.trigger_position,
                "seen": item["position"],
                "assignee": item["assignee"],
            }
            os.write(_FILE, json.dumps(line).encode() + b"\n")
    return "done"
