"""The workload: messages with known keys, each published until the broker confirms it."""

import asyncio
from random import Random
from typing import Final

from actors.ports import Unavailable
from actors.simulation.checkers.checker import CORRUPT
from actors.simulation.environment import WorkloadMessage
from actors.simulation.fleet import Fleet

PUBLISH_RETRY_S: Final = 1.0
LOST_ACK: Final = 0.03
"""Chance that a publisher misses the confirmation and publishes again."""

STAMP_SPREAD_S: Final = 2.0
"""Publishers' clocks differ by this much, so a later message may have an older timestamp."""


class Workload:
    """The publishers. They run outside the fleet, so faults of nodes do not affect them."""

    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.broker_answers = True
        # Messages and commands have separate random generators, so neither changes the other.
        self.chance = Random(f"workload {fleet.plan.seed}")  # noqa: S311
        self._command_random = Random(f"commands {fleet.plan.seed}")  # noqa: S311
        self._message_count = 0
        self._command_count = 0
        self._publish_tasks: dict[asyncio.Task[None], None] = {}
        self.ended = False

    async def run(self) -> None:
        """Publish messages until `end` is called."""
        knobs = self.fleet.plan.knobs
        chance = self.chance
        while True:
            await asyncio.sleep(chance.expovariate(knobs.publish_rate * knobs.seats / 6))
            if self.ended:
                return
            if chance.random() < 0.01:
                await self.nowhere()
            else:
                self.post(chance.choice(self.fleet.site.seats), self._flavour())

    def end(self) -> None:
        """Publish nothing new. Publishes that have begun continue."""
        self.ended = True

    def _flavour(self) -> str:
        """Choose the next message's kind: undecodable, `poison` (always fails), or '' (normal)."""
        knobs = self.fleet.plan.knobs
        roll = self.chance.random()
        if roll < knobs.corrupt_chance:
            return CORRUPT
        return "poison" if roll < knobs.corrupt_chance + knobs.poison_chance else ""

    def storm(self, seat: str, count: int, flavour: str = "") -> None:
        """Publish many messages of one conversation at once."""
        for _ in range(count):
            self.post(seat, flavour, key=f"{seat}-storm")

    def post(self, seat: str, flavour: str = "", key: str = "") -> str:
        """Start to publish one message, and return its id."""
        self._message_count += 1
        chance = self.chance
        msg = f"{flavour or 'm'}-{self._message_count}"
        key = key or f"{seat}-{chance.randrange(self.fleet.plan.knobs.keys)}"
        stamp = round(self.fleet.world.now - chance.random() * STAMP_SPREAD_S, 6)
        message = WorkloadMessage(seat, msg, key, stamp, flavour)
        self.fleet.history.add("pub_req", seat=seat, msg=msg, key=key, sent=stamp)
        task = self.fleet.world.create_task(self._publish(message))
        self._publish_tasks[task] = None
        task.add_done_callback(lambda done: self._publish_tasks.pop(done, None))
        return msg

    async def _publish(self, message: WorkloadMessage) -> None:
        """Publish until the broker confirms. Sometimes lose the confirmation and publish again."""
        await asyncio.sleep(self.chance.random() * 0.003)
        while True:
            try:
                if not self.broker_answers:
                    raise Unavailable("the broker does not answer")
                seq, is_duplicate = await self.fleet.site.publish(message)
            except Unavailable:
                await asyncio.sleep(PUBLISH_RETRY_S)
                continue
            code = "dup" if is_duplicate else ""
            self.fleet.history.add(
                "pub_ack", seat=message.seat, msg=message.msg, seq=seq, code=code
            )
            if self.chance.random() >= LOST_ACK:
                return
            await asyncio.sleep(PUBLISH_RETRY_S)

    async def store(self, seat: str) -> None:
        """Publish one message to a mailbox that has no consumer."""
        self._message_count += 1
        message = WorkloadMessage(
            seat, f"m-{self._message_count}", f"{seat}-0", self.fleet.world.now
        )
        self.fleet.history.add("pub_req", seat=seat, msg=message.msg, key=message.key)
        seq, _ = await self.fleet.site.publish(message)
        self.fleet.history.add("pub_ack", seat=seat, msg=message.msg, seq=seq)

    async def run_commands(self) -> None:
        """Send commands to random seats at the plan's rate, until `end` is called."""
        chance = self._command_random
        rate = self.fleet.plan.knobs.command_rate
        while not self.ended:
            await asyncio.sleep(chance.expovariate(rate))
            await self.command(chance.choice(self.fleet.site.seats))

    async def command(self, seat: str) -> None:
        """Publish to the seat's control mailbox until the broker has it."""
        self._command_count += 1
        msg = f"c-{self._command_count}"
        while True:
            try:
                if not self.broker_answers:
                    raise Unavailable("the broker does not answer")
                await self.fleet.site.command(seat, msg)
            except Unavailable:
                await asyncio.sleep(PUBLISH_RETRY_S)
                continue
            return

    async def nowhere(self) -> None:
        """Publish to a seat that does not exist, which must be refused."""
        self._message_count += 1
        msg = f"nowhere-{self._message_count}"
        if self.broker_answers and not await self.fleet.site.publish_nowhere(msg):
            self.fleet.history.add("pub_ack", seat="nobody", msg=msg)
        else:
            self.fleet.history.add("pub_none", seat="nobody", msg=msg)
