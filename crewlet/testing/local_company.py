"""Runs a company file in a test: one node in memory, with a scripted model."""

import asyncio
import itertools
import json
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import aclosing, asynccontextmanager
from pathlib import Path
from typing import Any, Final

import msgspec
from msgspec import Struct

from actors.admin import Caller
from actors.system import LoopClock, SystemClock
from actors.system.virtual import VirtualTime
from actors.tasks import cancel_and_wait
from crewlet import topics
from crewlet.agents.models.scripted import ScriptedModel, standing_in
from crewlet.broker.memory import MemoryBroker
from crewlet.company import Company
from crewlet.events import Event, types
from crewlet.events.bodies import AgentTurnCompleted
from crewlet.events.ids import named_id
from crewlet.features.work.wakes.singleton import WakeSingleton
from crewlet.framework.feature import Parts
from crewlet.node import Node
from crewlet.node.seats.listing import why_codes
from crewlet.node.verbs import operations_of
from crewlet.testing.offline import FunctionTools, loaded, node_of, offline
from crewlet.turns.contract.domain_client import AsyncReply, Reply
from crewlet.turns.contract.page_client import PageClient
from crewlet.turns.contract.work_client import WorkClient
from crewlet.turns.runs.state_machine import RunState

POLL_S: Final = 0.01

MOST_RAISES: Final = 3
"""A handler that raises this often for one request has a bug. A test may plan a retry or two."""

_TESTER: Final = Caller(0, "test", role="admin")
_WAITING_STATES: Final = ("budget", "paused", "held", "quiesced", "run")
"""The states of a seat whose messages wait for a person, a run or another day."""

_VERB_BY_TOOL: Final = {
    "work_list": ("read", "work.ls"),
    "work_get": ("read", "work.show"),
    "work_create": ("write", "work.new"),
    "work_update": ("write", "work.set"),
    "work_comment": ("write", "work.comment"),
    "page_search": ("read", "page.search"),
    "page_list": ("read", "page.ls"),
    "page_get": ("read", "page.show"),
    "page_write": ("write", "page.new"),
}


class Approval(Struct, frozen=True):
    """A call of the seat `handle` that waits for a person."""

    id: str
    handle: str
    tool: str
    arguments: dict[str, Any]


class LocalCompany:
    """A running company, which the test uses as an admin. Get it from `company`.

    `work` and `pages` have the methods of `turn.work` and `turn.pages`, with the arguments and
    results of the HTTP API. `turns` has each finished attempt's `agent_role`, `outcome`, `answer`,
    `reason` and `spend`.
    """

    def __init__(self, node: Node, model: ScriptedModel) -> None:
        self.node = node
        self.model = model
        self.send = node.send
        self.work = WorkClient[AsyncReply](self._call_domain)
        self.pages = PageClient[AsyncReply](self._call_domain)
        self.turns: list[AgentTurnCompleted] = []
        self._operations = operations_of(node.parts)
        self._event_count = 0
        self._checked_turn_count = 0  # how many of `turns` `_raise_errors` has seen
        self._requests = itertools.count(1)
        node.queue.add_listener(self._on_event)

    @property
    def approvals(self) -> list[Approval]:
        """The calls that wait for a person, oldest first."""
        runs = [
            run for seat in self.node.company.agents() for run in self.node.runs.of(seat.handle)
        ]
        return [
            Approval(run.run_id, run.handle, asked.tool, json.loads(asked.arguments))
            for run in sorted(runs, key=lambda run: run.opened_at)
            if run.state is RunState.ASKING and (asked := run.request) and asked.kind == "approval"
        ]

    async def request(
        self,
        handle: str,
        text: str,
        *,
        conversation: str = "",
        sender: str = "",
        timeout_s: float = 600.0,
        id: str | None = None,
        check: bool = False,
        outsider: bool = False,
        failures: bool = False,
    ) -> str:
        """Send a task and return its answer, as `Node.request` does.

        Raises AssertionError with the traceback once the handler has raised three times for the
        task, unless `failures` are expected.
        """
        id = f"co.request {next(self._requests)}" if id is None else id
        answer = asyncio.create_task(
            self.node.request(
                handle,
                text,
                conversation=conversation,
                sender=sender,
                timeout_s=timeout_s,
                id=id,
                check=check,
                outsider=outsider,
            )
        )
        try:
            while True:
                await asyncio.wait([answer], timeout=10 * POLL_S)
                if failures or answer.done():
                    return await answer
                task = named_id(handle, id)
                raised = [one for one in self.turns if one.traceback and task in one.triggers]
                if len(raised) >= MOST_RAISES:
                    raise AssertionError(f"a turn of {handle} failed: {raised[-1].traceback}")
        finally:
            await cancel_and_wait(answer)

    async def approve(self, approval: Approval) -> None:
        """Release the call."""
        await self.ask("run.answer", handle=approval.handle, run_id=approval.id, text="yes")

    async def refuse(self, approval: Approval, reason: str = "") -> None:
        """Refuse the call. The agent reads the reason."""
        text = f"no, {reason}" if reason else "no"
        await self.ask("run.answer", handle=approval.handle, run_id=approval.id, text=text)

    async def ask(self, verb: str, /, **args: object) -> list[Any]:
        """Return the rows of a verb of the node, such as `budget.ls`, as JSON values."""
        if (operation := self._operations.get(verb)) is None:
            raise ValueError(f"no verb {verb!r}; there are: {', '.join(sorted(self._operations))}")
        async with aclosing(operation.run(msgspec.convert(args, operation.args), _TESTER)) as rows:
            return [msgspec.json.decode(msgspec.json.encode(row)) async for row in rows]

    async def idle(self, *, timeout_s: float = 60.0, failures: bool = False) -> None:
        """Wait until all work is done, or waits for a person or a budget.

        Raises AssertionError with the cause if a turn fails, unless `failures` are expected, and
        after `timeout_s`. An error of the model's script is raised as it is.
        """
        clock = asyncio.get_running_loop().time
        events_when_quiet = None
        deadline = clock() + timeout_s
        while True:
            busy = await self._unfinished_work()
            self._raise_errors(failures)
            # One poll can miss a message that moves between mailboxes. So the company is idle only
            # after two polls in a row have found no work, with no event between them.
            if not busy and events_when_quiet == self._event_count:
                return
            if busy and clock() >= deadline:
                raise AssertionError(f"the company is not idle after {timeout_s:g} s: {busy}")
            events_when_quiet = None if busy else self._event_count
            await asyncio.sleep(POLL_S)

    def _raise_errors(self, failures: bool) -> None:
        """Raise an error of the model's script and, unless `failures` are expected, of a turn."""
        if self.model.errors:
            raise self.model.errors.pop(0)
        new_turns = self.turns[self._checked_turn_count :]
        self._checked_turn_count = len(self.turns)
        for turn in () if failures else new_turns:
            if turn.outcome in ("nak", "abandon"):
                cause = turn.traceback or turn.reason
                raise AssertionError(f"a turn of {turn.agent_role} failed: {cause}")
        parts = self.node.parts
        for seat in () if failures else self.node.company.agents():
            if (outage := parts.outages.holding(seat.handle)) and outage.hold == "setup":
                raise AssertionError(f"{seat.handle} is not set up correctly: {outage.reason}")

    async def _unfinished_work(self) -> str:
        """Describe some unfinished work, or return "" if there is none.

        The checks follow the order in which work moves: wakes, mailboxes, turns.
        """
        parts = self.node.parts
        if not await parts.features.get(WakeSingleton).has_published_all():
            return "a change of the tracker or the pages has woken no seat yet"
        states = await why_codes(parts.seats, parts.company.agents())
        for box in await parts.broker.list("crewlet.>"):
            state = states.get(topics.handle_of(box.mailbox.topic) or "", "")
            is_inbox = box.mailbox.topic.endswith(".inbox")
            if box.waiting + box.in_flight and not (
                is_inbox and state in (*_WAITING_STATES, "setup")
            ):
                return f"{box.mailbox.topic} has messages ({state or 'shared'})"
        return "a turn is running" if parts.turns.all_running() else ""

    def _on_event(self, topic: str, event: Event) -> None:
        self._event_count += 1
        if event.type == types.AGENT_TURN_COMPLETED:
            self.turns.append(event.read(AgentTurnCompleted))

    async def _call_domain(self, tool: str, arguments: Mapping[str, Any]) -> Reply:
        kind, verb = _VERB_BY_TOOL[tool]
        verb = "page.set" if tool == "page_write" and "page" in arguments else verb
        reply: Reply = (await self.ask(f"state.{kind}", verb=verb, args=dict(arguments)))[0]
        return reply


@asynccontextmanager
async def company(
    file: Company | Path | str,
    *,
    model: ScriptedModel | None = None,
    tools: Mapping[str, Callable[..., Any]] | None = None,
) -> AsyncIterator[LocalCompany]:
    """Run a company in memory: `async with company("company.yaml", model=script) as co:`.

    `model` answers for all of the file's models, and for its agent programs. `tools` maps names
    such as `billing__refund` to functions, which replace the tool servers. Python handlers and
    commands run as they are. Integrations, schedules and workspaces are off, and no key is needed.
    """
    declared, folder = loaded(file)
    script = model or ScriptedModel()
    loop = asyncio.get_running_loop()
    tool_parts = Parts(tools=(FunctionTools(declared, tools or {}),))
    clock = LoopClock(loop) if isinstance(loop, VirtualTime) else SystemClock()
    offline_company = offline(declared, lambda spec: spec.program is not None)
    with standing_in(script):
        node = node_of(
            offline_company, folder, MemoryBroker(now=clock.now).client("test"), clock, tool_parts
        )
        async with node:
            try:
                yield LocalCompany(node, script)
            finally:
                await node.drain(0.0)  # a failed test must not wait for its turns
    if script.errors:
        raise script.errors.pop(0)
