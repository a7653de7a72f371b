"""Sessions on an in-memory store, with a tool source that records its effects."""

import asyncio
import functools
import itertools
import json
from datetime import UTC, datetime, timedelta

from actors.fleet.lease import Fence
from actors.system import LoopClock, run_virtual
from crewlet.agents.calls.session import agent_session
from crewlet.agents.conversation.transcripts.service import Transcripts
from crewlet.agents.models.reply import Call
from crewlet.agents.services import AgentServices
from crewlet.broker.coordination.store import LEASES
from crewlet.broker.memory.store import MemoryBuckets, MemoryStore
from crewlet.company import parse_company
from crewlet.events import Trace, types
from crewlet.turn import Conversation, SeatView, Turn, TurnEvent
from crewlet.turns.context import NodeTurnContext, asker_of
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.running import TurnRegistry
from tests.upgrade.format_2_logs import Format2Logs

COMPANY = """
name: Company T
roles:
  - name: Boss
    kind: human
    contact: {github_login: octo-boss, mattermost_user_id: boss1}
  - {name: Dev, contact: {github_login: octo-dev}}
  - {name: Ops, contact: {github_login: "octo-ops[bot]", mattermost_user_id: ops1}}
"""

LEASE = b'{"owner":"n1:1","node":"n1","epoch":1,"session":1}'

_KEYED = {"type": "object", "properties": {"key": {}, "text": {}}, "required": ["key"]}


class Died(BaseException):
    """Stands for the end of the process."""


class Board:
    """Tools whose writes go to `effects`. `then` has the results or errors of the next calls."""

    TOOLS = (
        Tool(name="read", description="", parameters={}),
        Tool(name="comment", description="", parameters={}, writes=True),
        Tool(name="label", description="", parameters={}, writes=True, max_calls=1),
        Tool(name="merge", description="", parameters={}, writes=True, insiders=True),
        Tool(name="deploy", description="", parameters={}, writes=True, approve=True),
        Tool(
            name="charge",
            description="",
            parameters=_KEYED,
            writes=True,
            idempotent=True,
            key_argument="key",
        ),
    )

    def __init__(self):
        self.effects = []
        self.then = []

    async def tools(self, turn):
        return self.TOOLS

    async def call(self, turn, name, arguments):
        await asyncio.sleep(0)
        if name != "read":
            self.effects.append((name, dict(arguments)))
        result = self.then.pop(0) if self.then else ToolResult(f"effect {len(self.effects)}")
        if isinstance(result, BaseException):
            raise result
        return result


def event(id, sender="", **fields):
    """A task, or with `sender` a GitHub comment."""
    kind = {"type": types.EXTERNAL_NOTIFICATION, "source": "github"} if sender else {}
    given = {"type": types.TASK_ASSIGNED, "body": f"text of {id}", **kind, **fields}
    return TurnEvent(id=id, timestamp=datetime(2026, 1, 1, tzinfo=UTC), sender=sender, **given)


def call(name, id="", /, **arguments):
    return Call(id, name, json.dumps(arguments))


def calling(*calls):
    """A model's message with these calls."""
    made = [
        {"id": c.id, "type": "function", "function": {"name": c.name, "arguments": c.arguments}}
        for c in calls
    ]
    return {"role": "assistant", "content": None, "tool_calls": made}


class Seat:
    """The seat `dev`. Each `open` is a new attempt that shares only the store with the others."""

    def __init__(self, store=None, *, format_2=False):
        self.shelves = MemoryBuckets()
        self.store = store or MemoryStore(self.shelves, lambda: True)
        self.board = Board()
        self.fence = None
        self._numbers = itertools.count(1)
        self.format_2 = format_2
        self._logs = None

    @property
    def logs(self):
        return self._logs or self.restart()

    def restart(self, retention=timedelta(days=30)):
        """Forget the folds and erasures that wait."""
        if self._logs is not None:
            self._logs._tasks.cancel()
        clock = LoopClock(asyncio.get_running_loop())
        self._logs = (Format2Logs if self.format_2 else Transcripts)(self.store, clock, retention)
        return self._logs

    async def take_over(self):
        self.fence = Fence("seat:dev", 1, await self.store.put(LEASES, "seat.dev", LEASE))

    async def open(self, *events, conversation="c1"):
        if self.fence is None:
            await self.take_over()
        turn = Turn(
            turn_id=f"turn-{next(self._numbers)}",
            seat=SeatView(handle="dev", name="Dev"),
            company="T",
            conversation=Conversation(conversation_identity=conversation),
            events=tuple(event(one) if isinstance(one, str) else one for one in events),
        )
        agents = AgentServices(
            company=lambda: parse_company(COMPANY),
            node_id="n1",
            store=self.store,
            queue=None,
            clock=LoopClock(asyncio.get_running_loop()),
            tool_sources=(self.board,),
            transcripts=self.logs,
        )
        asker = asker_of(turn, Trace.root())
        context = NodeTurnContext(asker, None, TurnRegistry(1), fence=self.fence, agents=agents)
        self.context = context
        return await agent_session(turn.at(context))

    async def die_in(self, session, made):
        """Make the call, and die between its effect and its result."""
        self.board.then.append(Died())
        try:
            await session.call(made)
        except Died:
            return
        raise AssertionError("the call was not made")


def on_seat(test):
    """Run an async test in virtual time, with a new Seat as its argument."""

    @functools.wraps(test)
    def run(*args, **named):
        run_virtual(lambda: test(Seat(), *args, **named))

    del run.__wrapped__  # pytest must not take `seat` for a fixture
    return run
