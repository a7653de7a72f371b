"""A handler for a node in another process. It writes and answers what a test puts into files."""

import asyncio
import json
from pathlib import Path

from tests.end_to_end.harness import json_lines

COMPANY = """
name: Acme
roles:
  - {name: dev, goal: %s, max_concurrent: 8, handler: {python: "tests.node.streams.served:turn"}}
"""


async def turn(turn):
    done = 0
    while True:
        for kind, text in json_lines(Path(turn.seat.goal, turn.events[0].body))[done:]:
            if kind == "answer":
                return text
            turn.write(text, replace=kind == "replace")
            done += 1
        turn.checkpoint()
        await asyncio.sleep(0.02)


class Writer:
    """`task` is the text of the task that an order is for."""

    def __init__(self, folder):
        self._folder = folder
        self.company = COMPANY % json.dumps(str(folder))

    def write(self, task, text, kind="append"):
        with (self._folder / task).open("a") as orders:
            print(json.dumps([kind, text]), file=orders)

    def answer(self, task, text):
        self.write(task, text, "answer")
