"""The logs of turns that a kill has interrupted."""

from tests.end_to_end.harness import until
from tests.released.checkout import WITH_ALL_NAMES, checkout
from tests.upgrade.deployment import Deployment, role

SEATS = ("s1", "s2")
HANDLER = """
import asyncio
from pathlib import Path
from crewlet.agents.session import agent_session

async def work(turn):
    session = await agent_session(turn)
    if turn.events[0].body == "finished":
        return await session.log.end("Done.")
    Path(__file__).with_name(turn.seat.handle).touch()
    await asyncio.Event().wait()
"""


def write(folder, cleanup):
    code = checkout(folder / "code", WITH_ALL_NAMES)
    old = Deployment(folder / "company", "".join(map(role, SEATS)), code, cleanup)
    (old.folder / "upgrade_handler.py").write_text(HANDLER)
    node = old.up()
    for text in ("finished", "interrupted"):
        node.idle()
        for seat in SEATS:
            node.call("send", handle=seat, text=text, id=text, conversation="talk")
    until(lambda: all((old.folder / seat).exists() for seat in SEATS), why="the turns have logs")
    node.kill()
    return old.data
