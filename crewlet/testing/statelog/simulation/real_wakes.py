"""Moves the product's wake feed from node to node, and checks what it publishes."""

from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any, Final, cast

from actors.delivery import Fence
from crewlet.common.chores import Chores
from crewlet.errors import StoreUnavailable
from crewlet.events import Event
from crewlet.events.bodies import RawWebhook
from crewlet.features.work.wakes.feed import WakeFeed
from crewlet.storage.statelog.position import Offset, Position
from crewlet.testing.statelog.registers import NAME, Amount
from crewlet.testing.statelog.simulation.links import Link
from crewlet.testing.statelog.simulation.real_node import RealNode
from crewlet.testing.statelog.simulation.truth import Truth
from crewlet.testing.statelog.simulation.world import World, WorldClock

CHECK_S: Final = 5.0


class WakeSingleton:
    """Gives the job of publishing wakes to one random node after another.

    A former holder is not stopped. Like a node that was frozen, it keeps publishing until the
    feed's stored cursor refuses its older fence.
    """

    def __init__(self, world: World, truth: Truth, nodes: Sequence[RealNode]) -> None:
        self._world = world
        self._truth = truth
        self._nodes = nodes
        self._published: set[Offset] = set()
        self._epoch = 0

    async def run(self) -> None:
        random = self._world.random
        link = None
        while True:
            await self._world.runtime.sleep(CHECK_S)
            candidates = [
                node for node in self._nodes if node.incarnation.alive and node.replica is not None
            ]
            if candidates and (
                link is None or not link.incarnation.alive or random.random() < 0.15
            ):
                link = self._hand_over_to(random.choice(candidates))

    def unfinished(self) -> tuple[str, str] | None:
        """Return (invariant, problem) if the wakes of a record are still unpublished, else None."""
        missing = self._unpublished(self._truth.head.copy.offset)
        return ("wakes", f"the wakes of {missing} were never published") if missing else None

    def _hand_over_to(self, node: RealNode) -> Link:
        self._epoch += 1
        self._world.note("wakes.holder", node.name)
        link = node.link

        async def publish(topic: str, event: Event) -> None:
            await link.call(lambda: self._receive(node.name, event), StoreUnavailable)

        # Each wake names its seat, so the feed never asks for the company.
        feed = WakeFeed(
            NAME,
            cast(Any, lambda: None),
            cast(Any, SimpleNamespace(publish=publish)),
            node.store,
            WorldClock(self._world),
            lambda delivery: None,
        )
        feed.replica = node.replica
        node.on_commit = feed.changed.set
        fence = Fence("worker:wakes", epoch=self._epoch, revision=self._epoch)
        lease = SimpleNamespace(fence=fence, may_settle=bool)
        chores = Chores(WorldClock(self._world))
        self._world.runtime.spawn(chores.run(feed.chore(cast(Any, lease))), node.incarnation)
        return link

    def _receive(self, node: str, event: Event) -> None:
        offset = Position.parse(event.read(RawWebhook).delivery).offset
        self._world.note(
            "wakes.again" if offset in self._published else "wakes.first", node, offset
        )
        self._published.add(offset)
        if missing := self._unpublished(offset):
            self._world.fail("wakes", f"{node} published {offset} before {missing}")

    def _unpublished(self, through: Offset) -> list[Offset]:
        """Return the offsets up to `through` of the records whose wakes are unpublished.

        Only records of an operation with an `Amount` wake a seat. After a restore (`fork` is set),
        return none, because a restore may lose wakes.
        """
        if self._truth.fork is not None:
            return []
        operations = self._truth.operations
        return [
            one.copy.offset
            for one in self._truth.head.history()
            if one.copy.offset <= through and one.copy.offset not in self._published
            if one.op and isinstance(operations[one.op].args, Amount)
        ]
