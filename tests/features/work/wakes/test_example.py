"""examples/tracker.yaml does what its comment says."""

import asyncio
import sys
from pathlib import Path

from actors.system import LoopClock, run_virtual
from crewlet.broker.memory import MemoryBroker
from crewlet.node import Node
from tests.node.operated import Operated

EXAMPLE = Path(__file__).parents[4] / "examples" / "tracker.yaml"


def test_an_item_is_handed_out_and_finished_with_a_page(monkeypatch) -> None:
    monkeypatch.setattr(sys, "path", list(sys.path))

    async def main() -> None:
        broker, clock = MemoryBroker().client("n1"), LoopClock(asyncio.get_running_loop())
        async with Node(EXAMPLE, broker=broker, clock=clock, web=False, admin=False) as node:
            ask = Operated(node).one
            await ask("state.write", verb="work.new", args={"title": "Restart the printer"})
            await asyncio.sleep(10)
            item = await ask("state.read", verb="work.show", args={"key": "OPS-1"})
            page = await ask("state.read", verb="page.show", args={"page": "ops/Notes on OPS-1"})
        assert (item["assignee"], item["state"]) == ("dev", "done")
        assert page["body"].startswith("Restart the printer")

    try:
        run_virtual(main)
    finally:
        sys.modules.pop("tracker", None)
