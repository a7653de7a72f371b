"""A whole node in virtual time, with a real repository and agents that wait to be told what to do.

Each request of a model stays open until the story answers it, so people can act during a turn.
"""

import asyncio
import json
import random
import re
import tempfile
from contextlib import ExitStack, aclosing
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import msgspec

from actors.admin import Caller
from actors.system import LoopClock
from crewlet import Node
from crewlet.agents.models.scripted import URL, ModelRequest, ScriptedModel, serve_at
from crewlet.broker.memory import MemoryBroker
from crewlet.company import NodeIdentity, NodeSettings
from crewlet.features.work.tracker.feature import LOG
from crewlet.framework.feature import Parts
from crewlet.node.verbs import VerbDispatcher, operations_of
from crewlet.turns.hooks import TurnHooks
from tests.explorers.consent.computer import CHECK, InlineLoop, Processes
from tests.explorers.consent.forge import Forge
from tests.explorers.consent.history import PEOPLE, Turn
from tests.features.landing.forge.rig import sh

BEGIN = datetime(2026, 6, 1, 9, tzinfo=UTC)
IN_MEMORY = "/dev/shm" if Path("/dev/shm").is_dir() else "/tmp"
PUSH_S = 0.05
"""A merge takes this long to return, so the act that has caused it is in the history first."""

COMMIT = "git update-ref refs/heads/main $(git commit-tree -m {} {})"


@dataclass
class Request:
    """An open request of a model. `tools` has the schemas of the seat's own tools."""

    turn: Turn
    asked: ModelRequest
    tools: dict
    at: int
    reply: asyncio.Future


class World:
    """`on_merge` is awaited with the base's file names, before the node hears of its merge."""

    def __init__(self, mode, has_forge, tick, on_merge):
        random.seed(0)
        self._tick, self._on_merge = tick, on_merge
        self.requests: dict[str, Request] = {}
        self._turns, self.turn_ids, self.askers = {}, {}, {}
        self._closers = ExitStack()
        folder = tempfile.TemporaryDirectory(prefix="cr-", dir=IN_MEMORY)
        self.folder = Path(self._closers.enter_context(folder))
        self._runner = self._closers.enter_context(asyncio.Runner(loop_factory=InlineLoop))
        self.clock = LoopClock(self._runner.get_loop(), BEGIN)
        self._broker = MemoryBroker(now=self.clock.now)
        self.processes = Processes(self.clock.now, self._watch_base)
        self._closers.enter_context(self.processes.inline())
        self.origin = self.folder / "acme/app.git"
        start = COMMIT.format("Start", "$(git mktree < /dev/null)")
        sh(self.folder, f"git init -q --bare --template= -b main acme/app.git; cd acme/*; {start}")
        self._base = self._tip()
        self._merging = asyncio.Lock()
        self.forge = Forge(self, self._watch_base) if has_forge else None
        if self.forge:
            self._closers.enter_context(self.forge.serving())
        (self.folder / "company.yaml").write_text(json.dumps(self._company(mode)))
        self.model = ScriptedModel(self._ask_story)
        serve_at(URL, self.model)
        self.run(self._start())

    def _company(self, mode):
        workspace = {"repo": str(self.origin), "check": CHECK, "merge": mode, "sandbox": "off"}
        model = {"openai": "m", "base_url": URL, "request_timeout_s": 1800}
        company = {
            "name": "Acme",
            "project": "ENG",
            "approvers": PEOPLE,
            "models": {
                "m": model | {"context_tokens": 900_000, "price": {"input": 0, "output": 0}}
            },
            "handler": {"agent": {"models": ["m"], "rounds": 100}, "timeout_s": 1800},
            "roles": [
                *({"name": name.title(), "kind": "human"} for name in PEOPLE),
                {"name": "Lead", "memory": False},
                {"name": "Dev", "memory": False, "workspace": workspace},
            ],
        }
        return self.forge.added_to(company) if self.forge else company

    # -- the node -----------------------------------------------------------------------

    def run(self, coroutine):
        return self._runner.get_loop().run_until_complete(coroutine)

    async def _start(self):
        async def setup(host):
            self.host = host
            return Parts(hooks=TurnHooks(wrap=(self._note_turn,)))

        self.node = Node(
            self.folder / "company.yaml",
            settings=NodeSettings(node=NodeIdentity(id="n1")),
            data=self.folder / "data",
            broker=self._broker.client("n1"),
            clock=self.clock,
            web=False,
        )
        self.node.features.append(setup)
        await self.node.start()
        self.operations = operations_of(self.node.parts)
        self._verbs = VerbDispatcher(self.node.parts, self.operations).verbs()

    async def _stop(self):
        await self.node.drain(0)
        await self.node.stop()

    async def restart(self, *, is_killed):
        """Nothing that a killed node does reaches the broker."""
        if is_killed:
            self.node.broker.crash()
        await self._stop()
        await self._start()

    def close(self):
        with self._closers:
            self.run(self._stop())

    async def ask(self, by, verb, /, **args):
        """Return the rows of an operation or of a verb of the tracker. Raises Refused."""
        if verb not in self.operations:
            kind = "state.write" if self.operation(verb).acts else "state.read"
            return await self.ask(by, kind, verb=verb, args=args)
        served = self._verbs[verb]
        rows = served.run(msgspec.convert(args, served.args), Caller(0, by, role="admin"))
        async with aclosing(rows):
            return [json.loads(msgspec.json.encode(row)) async for row in rows]

    def operation(self, verb):
        return self.operations.get(verb) or self.work_verbs()[verb]

    def work_verbs(self):
        return LOG.parts().verbs

    async def wait(self, seconds):
        await asyncio.sleep(seconds)
        async with self._merging:
            pass

    # -- agents -------------------------------------------------------------------------

    async def _note_turn(self, call, turn):
        seat, began = turn.seat.handle, self._tick()
        source, _, name = turn.conversation.conversation_identity.partition(":")
        place = name if source == "tracker" else name and f"{seat}/{name}"
        self._turns[seat] = place, began, turn
        self.turn_ids[seat] = turn.turn_id
        return await call(turn)

    async def _ask_story(self, asked):
        place, began, running = self._turns[asked.seat]
        tools = {tool.name: tool.parameters for tool in await running.tools()}
        turn = Turn(asked.seat, place or self._place_of_question(asked), began)
        reply = asyncio.get_running_loop().create_future()
        request = self.requests[asked.seat] = Request(turn, asked, tools, self._tick(), reply)
        try:
            return await reply
        finally:
            if self.requests.get(asked.seat) is request:
                del self.requests[asked.seat]

    def _place_of_question(self, asked):
        """A colleague's reply continues the place in which the question was asked."""
        for question in reversed(re.findall(r"errand-\d+", asked.text)):
            asker = self.askers[question]
            return asker.place if asker.seat == asked.seat else f"{asked.seat}/{question}"
        return f"{asked.seat}/"

    # -- the base -----------------------------------------------------------------------

    def _tip(self):
        return (self.origin / "refs/heads/main").read_text()

    def move_base(self):
        """A person commits, so passed work must be checked again."""
        sh(self.origin, COMMIT.format("Other", "-p main main^{tree}"))
        self._base = self._tip()

    async def _watch_base(self):
        if (tip := self._tip()) != self._base:
            self._base = tip
            names = sh(self.origin, "git ls-tree --name-only main").split()
            async with self._merging:
                await asyncio.sleep(PUSH_S)
                await self._on_merge(names)
