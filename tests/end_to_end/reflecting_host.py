"""A host program with a `reflect` function: `python THIS FOLDER DATA FORM --node FILE`.

Its turns and reflections append to FOLDER/lines.jsonl. The first reflection on the text `hang`
never ends, and the first two on `raise` fail.
"""

import asyncio
import json
import logging
import os
import signal
import sys
import threading
from pathlib import Path

from actors import failpoints
from crewlet import Node
from crewlet.company import load_node_settings
from crewlet.node.seats import reflections
from crewlet.turn import Turn

FOLDER, DATA, FORM, _, NODE_FILE = sys.argv[1:]
LINES = Path(FOLDER, "lines.jsonl")


def write(kind, turn):
    line = {"kind": kind, "turn": turn.turn_id, "texts": [one.body for one in turn.events]}
    with LINES.open("a") as file:
        file.write(json.dumps({**line, "node": Path(DATA).name}) + "\n")


async def work(turn):
    write("turn", turn)
    return "done"


def hangs(turn):
    text = turn.events[0].body
    if text in ("hang", "raise"):
        tries = LINES.read_text().count(f'"try", "turn": "{turn.turn_id}"')
        write("try", turn)
        if text == "raise" and tries < 2:
            raise ValueError("no table")
        return text == "hang" and not tries
    return False


def plain(event):
    if hangs(turn := event.value("turn", Turn, None)):
        threading.Event().wait()
    write("reflected", turn)


async def awaiting(event):
    if hangs(turn := event.value("turn", Turn, None)):
        await asyncio.Event().wait()
    write("reflected", turn)


async def main():
    logging.basicConfig(level=logging.INFO)
    failpoints.arm(os.environ.get(failpoints.VARIABLE, ""))
    reflections.DRAIN_S = 2.0
    async with Node(
        Path(FOLDER, "company.yaml"),
        turn=work,
        reflect={"plain": plain, "async": awaiting}[FORM],
        settings=load_node_settings(Path(NODE_FILE)),
        data=DATA,
        web=False,
    ) as node:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, node.stopping.set)
        await node.stopping.wait()


if __name__ == "__main__":
    asyncio.run(main())
