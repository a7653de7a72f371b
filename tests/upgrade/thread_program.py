"""Prints the rows that a chat's turn logs, with the code of any version.

Standard input has the rows of the earlier turn, and the arguments are the posts of the thread.
"""

import asyncio
import sys
from types import SimpleNamespace

import msgspec

try:
    from crewlet.agents.trust.threads import Post, Thread
except ImportError:  # up to release 0.10.0
    from crewlet.agents.threads import Post, Thread

try:
    from crewlet.agents.conversation.memory.background import rows_before
    from crewlet.agents.conversation.memory.log_state import LogState
    from crewlet.agents.conversation.rows import Row
except ImportError:  # their paths in the releases
    from crewlet.agents.background import rows_before
    from crewlet.agents.log_state import LogState
    from crewlet.agents.rows import Row


async def read_thread(turn):
    posts = [Post("kim", None, text, id=str(id)) for id, text in enumerate(sys.argv[1:])]
    return Thread(posts=posts, last=posts[-1].id)


async def main():
    state = LogState()
    for position, row in enumerate(msgspec.json.decode(sys.stdin.read(), type=list[Row])):
        state.apply(position, row)
    event = SimpleNamespace(id="e", type="external_notification", source="slack", description="")
    turn = SimpleNamespace(events=[event], work_item=None)
    print(msgspec.json.encode(await rows_before(turn, state, "", [read_thread])).decode())


if __name__ == "__main__":
    asyncio.run(main())
