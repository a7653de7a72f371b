"""An interrupted turn and a dead letter, which wait for longer than any log or event is kept."""

import asyncio
from collections import Counter

from crewlet import Nak, Node
from crewlet.agents.calls.session import agent_session
from crewlet.agents.models.reply import Call
from crewlet.framework.feature import Parts
from crewlet.turns.contract.tool import Tool, ToolResult

SEAT = "clerk"


class Leftovers:
    """The handler of `SEAT` and its one tool. `states` is what each task must read."""

    def __init__(self) -> None:
        self.states: dict[str, str] = {}
        self._turns: Counter[str] = Counter()
        self._charges = 0
        self._has_charged = asyncio.Event()
        self._is_mended = False

    async def feature(self, host) -> Parts:
        return Parts(tools=(self,))

    async def tools(self, turn) -> list[Tool]:
        return [Tool(name="charge", description="", parameters={}, writes=True)]

    async def call(self, turn, name, arguments) -> ToolResult:
        self._charges += 1
        return ToolResult("charged")

    async def turn(self, turn) -> str | Nak:
        self._turns[turn.text] += 1
        if turn.text == "dead":
            return "ok" if self._is_mended else Nak("it broke", retry=False)
        await (await agent_session(turn)).call(Call("c1", "charge", "{}"))
        if not self._is_mended:
            self._has_charged.set()
            await asyncio.Event().wait()
        return "ok"

    async def leave(self, node: Node) -> None:
        """Ends with a drain, which cuts the turn after its write. The seat stays paused."""
        for id in ("dead", "cut"):
            await node.send(SEAT, id, id=id)
        await asyncio.wait_for(self._has_charged.wait(), 60)
        await node.pauses.pause(SEAT, "ada")
        await node.drain(0)
        self.states = {"dead": "failed", "cut": "waiting"}

    async def finish(self, node: Node) -> None:
        assert [one.id for one in await node.tasks(SEAT)] == ["dead", "cut"]
        self._is_mended = True
        await node.pauses.resume(SEAT, "ada")
        assert (await node.retry(SEAT, "dead")).note == ""
        for id in self.states:
            assert await node.request(SEAT, id, id=id, timeout_s=60) == "ok"
        self.states = {}

    async def check(self, node: Node) -> None:
        assert {id: (await node.status(SEAT, id)).state for id in self.states} == self.states

    def check_end(self) -> None:
        assert (self._turns, self._charges) == ({"dead": 2, "cut": 2}, 1)
