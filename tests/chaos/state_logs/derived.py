"""Usage and vectors in a run: they are read under the faults, and must end whole on every node."""

import asyncio
import json
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from tests.chaos.processes import NodeProcess
from tests.chaos.state_logs.fleet import LogFleet
from tests.features.derived.endpoint import answer, search_key

SETTLE_S = 150.0
SEARCH = {"verb": "page.search", "args": {"query": "object"}}


class _Embeddings(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        status, body = answer(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *args: object) -> None:
        """Be quiet."""


@contextmanager
def embeddings(fleet: LogFleet) -> Iterator[None]:
    """Serve the endpoint that the fleet's company names."""
    with ThreadingHTTPServer(("127.0.0.1", 0), _Embeddings) as server:
        server.handle_error = lambda *_: None  # type: ignore[method-assign]  # nodes are killed
        threading.Thread(target=server.serve_forever, daemon=True).start()
        fleet.keys += search_key(f"http://127.0.0.1:{server.server_port}/v1")
        try:
            yield
        finally:
            server.shutdown()


class Derived:
    def __init__(self, fleet: LogFleet) -> None:
        self.counts: Counter[str] = Counter()
        self._fleet = fleet
        self._most_turns = 0

    async def read_forever(self) -> None:
        while True:
            for node in self._fleet.nodes:
                await asyncio.sleep(1)
                for usage in await node.call("history.usage", patience_s=10) or ():
                    self._most_turns = max(self._most_turns, usage["total"]["turns"])
                    self.counts["reads of usage"] += 1
                for found in await node.call("state.read", patience_s=10, **SEARCH) or ():
                    self.counts[f"searches, {found['ranking']}"] += 1

    async def violations(self) -> list[str]:
        """Call it when the faults and the clients have ended."""
        deadline = time.monotonic() + SETTLE_S
        while (found := await self._differences()) and time.monotonic() < deadline:
            await asyncio.sleep(3)
        few = [name for name in ("reads of usage", "searches, hybrid") if self.counts[name] < 10]
        return found + [f"too few {name}" for name in few]

    async def _differences(self) -> list[str]:
        fleet, found = self._fleet, []
        views = [await self._view(node) for node in fleet.nodes]
        (series,) = await fleet.verb(fleet.nodes[0], "history.series", type="agent_turn_completed")
        turns = sum(bucket["count"] for bucket in series["bars"])
        for node, view in zip(fleet.nodes, views, strict=True):
            if not view["turns"] == turns >= self._most_turns:
                seen = f"{view['turns']} turns, and one had {self._most_turns}"
                found.append(f"{node.name} has {seen}; the event stores have {turns}")
            if view["unembedded"] != [0, 0] or view["ranking"] != "hybrid":
                found.append(f"{node.name} lacks vectors: {view}")
            if view["hits"] != views[0]["hits"] or not view["hits"]:
                found.append(f"{node.name} ranks {view['hits']}, not {views[0]['hits']}")
        self.counts["turns in usage"] = turns
        return found

    async def _view(self, node: NodeProcess) -> dict[str, Any]:
        (usage,) = await self._fleet.verb(node, "history.usage")
        (found,) = await self._fleet.verb(node, "state.read", **SEARCH)
        coverage = await self._fleet.verb(node, "search.status")
        return {
            "turns": usage["total"]["turns"],
            "unembedded": [row["unembedded"] for row in coverage],
            "ranking": found["ranking"],
            "hits": [(hit["id"], hit["similarity"]) for hit in found["hits"]],
        }
