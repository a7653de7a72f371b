"""The package cache of a seat's checks. Only `setup` on the base writes it; a check gets a copy.

Otherwise one branch could plant a package that lets a later branch pass.
"""

import asyncio
from pathlib import Path
from typing import Final

from actors import syscalls
from crewlet.agents.processes.environment import absolute_path
from crewlet.agents.processes.run import run_process
from crewlet.agents.workspaces.tree import remove_tree

COPY_TIMEOUT_S: Final = 600.0


async def copy_cache(cache: Path, to: Path) -> None:
    """Copy the cache with `cp`, which shares blocks where the disk can.

    If that fails, no copy is left, and the check downloads its packages again.
    """
    variables = {"PATH": absolute_path()}
    # Apple's `cp` shares them only with `-c`, which another `cp` or another disk may refuse.
    for options in ("-cRPp", "-RPp") if syscalls.MACOS else ("-RPp",):
        argv = ["cp", options, str(cache), str(to)]
        ended = await run_process(argv, variables, to.parent, timeout_s=COPY_TIMEOUT_S, head=1)
        if ended.code == 0:
            return
        await asyncio.to_thread(remove_tree, to)
