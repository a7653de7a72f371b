"""Lets the merges into one base branch go one at a time on this node.

Each merge moves the base, and so would void the checks of all other branches that run meanwhile.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from typing import Final

from msgspec import Struct, field

SLOW_CHECK_FACTOR: Final = 3
"""A branch loses the lock after this many times its usual check, plus SLOW_CHECK_GRACE_S."""
SLOW_CHECK_GRACE_S: Final = 30.0


class BaseLock(Struct):
    """The locks for one base branch.

    - `_merging` is held during a branch's last check and its push.
    - `pushing` is held only during the push.
    - `holder` names the branch that has the first lock, or is empty.
    """

    _merging: asyncio.Lock = field(default_factory=asyncio.Lock)
    pushing: asyncio.Lock = field(default_factory=asyncio.Lock)
    holder: str = ""

    @asynccontextmanager
    async def held(self, branch: str, usual_s: float) -> AsyncIterator[None]:
        """Wait for the lock, and hold it for the branch during the block.

        If the block takes far longer than `usual_s`, it goes on, but the next branch may begin.
        """
        await self._merging.acquire()
        self.holder = branch
        # The stack releases the lock exactly once: at the block's end, or when the timer fires.
        with ExitStack() as stack:
            stack.callback(self._leave)
            timer = asyncio.get_running_loop().call_later(
                SLOW_CHECK_FACTOR * usual_s + SLOW_CHECK_GRACE_S, stack.close
            )
            stack.callback(timer.cancel)
            yield

    def _leave(self) -> None:
        self.holder = ""
        self._merging.release()


type BaseLocks = defaultdict[tuple[str, str], BaseLock]
