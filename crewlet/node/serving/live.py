"""Runs the dashboard's live stream, from its first client until its last one leaves."""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from typing import TYPE_CHECKING

from actors.tasks import Tasks

if TYPE_CHECKING:
    from crewlet.web.live.tabs import RunQuery, Socket, Tab


class LiveStream:
    """The live stream's clients. Without any, it has no subscription, task or state.

    Its modules are imported for the first client. `feed` sends frames to the given tabs until it is
    cancelled.
    """

    def __init__(self, feed: Callable[[Sequence[Tab]], Coroutine[None, None, None]]) -> None:
        self._run_feed = feed
        self._tabs: list[Tab] = []
        self._feed: asyncio.Task[None] | None = None
        self._feeds = Tasks()
        self._stopped = False

    @property
    def clients(self) -> int:
        return len(self._tabs)

    async def serve(self, socket: Socket, query: RunQuery) -> None:
        """Serve an accepted WebSocket until it closes."""
        from crewlet.web.live.tabs import RESTARTING, Tab

        if self._stopped:
            await socket.close(RESTARTING)
            return
        tab = Tab(socket, query)
        self._tabs.append(tab)
        if self._feed is None or self._feed.done():
            self._feed = self._feeds.start(self._run_feed(self._tabs))
        try:
            await tab.run()
        finally:
            self._tabs.remove(tab)
            if not self._tabs and self._feed is not None:
                self._feed.cancel()
                self._feed = None

    async def stop(self) -> None:
        """Close all tabs, refuse new ones, and wait until the feed has ended."""
        self._stopped = True
        if not self._feeds:
            return
        from crewlet.web.live.tabs import RESTARTING

        for tab in self._tabs:
            tab.close(RESTARTING)
        if self._feed is not None:
            self._feed.cancel()
            self._feed = None
        await asyncio.wait(list(self._feeds))
