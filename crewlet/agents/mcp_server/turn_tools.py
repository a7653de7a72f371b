"""The tools of one turn, as its process sees them. Every call goes through the turn's session."""

import asyncio
import secrets
from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec
from msgspec import Struct, structs

from actors.fleet.lease import Fenced
from crewlet.agents.calls.session import agent_session
from crewlet.agents.models.reply import Call
from crewlet.agents.questions import WAITING, Questions
from crewlet.agents.tools.offer import LONGEST_NAME, within
from crewlet.errors import StoreUnavailable, TurnStopped
from crewlet.turns.contract.decision import Parked
from crewlet.turns.contract.outcomes import reason_of
from crewlet.turns.contract.tool import Tool, ToolResult, ToolsUnavailable
from crewlet.turns.contract.turn import Suspend, Turn

ASKED: Final = (
    "A person was asked; end your turn now. The answer will wake you. Unless they refuse, "
    "crewlet completes this call for you and tells you its result."
)

NOTE: Final = "parked_calls"
"""The log's note of the calls that wait for a person, by the id of their run."""

KEPT_CALLS: Final = 16

PROGRAM_NAME: Final = LONGEST_NAME - len("mcp__crewlet__")
"""The longest name for an agent program, which adds that prefix before its model sees it."""

_Failure = Fenced | StoreUnavailable | ToolsUnavailable | TurnStopped


class _ParkedCall(Call, frozen=True):
    """A call that waits for a person. `told` is `AgentSession.told` at the time of the call:
    the writes whose outcome the process had been told.
    """

    told: frozenset[int] = frozenset()


class DecidedCall(Struct, frozen=True):
    """A call that had waited for a person. If it was refused, `result` says so."""

    call: Call
    result: ToolResult


class TurnTools:
    """Serves a turn's tools to its command or agent program.

    It remembers what the calls mean for the turn's outcome, such as that a person was asked,
    because the process cannot report that.
    """

    def __init__(self, turn: Turn, longest_name: int = LONGEST_NAME) -> None:
        self._turn = turn
        self._longest_name = longest_name
        self._questions = Questions("; end your turn now.")
        self._parked: Parked | None = None
        self._asked_before = False
        self._failure: _Failure | None = None
        self._in_order = asyncio.Lock()

    @property
    def asked_colleague(self) -> bool:
        return self._asked_before or bool(self._questions.asked)

    @property
    def parked(self) -> str:
        """The id of the run in which a person was asked, or ''."""
        return "" if self._parked is None else self._parked.run_id

    def recall(self, parked: str, *, asked_colleague: bool) -> None:
        """Take over what the same process did in an earlier attempt."""
        self._parked = Parked(parked) if parked else None
        self._asked_before = asked_colleague

    async def tools(self) -> Sequence[Tool]:
        return [structs.replace(tool, name=self._short(tool)) for tool in await self._tools()]

    def _short(self, tool: Tool) -> str:
        """Return the tool's name, shortened to what the process can use."""
        return within(tool.name, self._longest_name, tool.name)

    async def _tools(self) -> Sequence[Tool]:
        try:
            session = await agent_session(self._turn)
            return [*await session.tools(), *await self._questions.tools(self._turn)]
        except (Fenced, StoreUnavailable, ToolsUnavailable) as error:
            self._failure = error
            raise

    async def call(self, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        """Make a call for the process. An outage or a stop is returned as a failed result.

        Reads run concurrently. Other calls run one at a time, and none is made once a person was
        asked.
        """
        try:
            told = (await agent_session(self._turn)).told
            named = (tool for tool in await self._tools() if name in (tool.name, self._short(tool)))
            tool, text = next(named, None), msgspec.json.encode(arguments).decode()
            call = Call(f"mcp-{secrets.token_hex(8)}", name if tool is None else tool.name, text)
            asks = self._questions.has(name)
            if tool is not None and not (asks or tool.writes or tool.approve):
                return await self._make(call, told)
            # A turn can wait for one answer only, and no write may overtake the parked call.
            async with self._in_order:
                if self._parked or self._questions.on_item:
                    return ToolResult(WAITING, failed=True)
                return await self._make(call, told)
        except (Fenced, StoreUnavailable, ToolsUnavailable, TurnStopped) as error:
            self._failure = error
            return ToolResult(f"{reason_of(str(error))}; end your turn now", failed=True)

    async def decided_calls(self, run_ids: Sequence[str]) -> list[DecidedCall]:
        """Make the calls that waited for these answered runs, with their original arguments."""
        waiting = await self._waiting()
        decided = (waiting[run_id] for run_id in run_ids if run_id in waiting)
        return [DecidedCall(one, await self._make(one, one.told)) for one in decided]

    def outcome(self) -> Suspend | None:
        """Return Suspend if a person was asked, else None.

        If a call has met an outage or a stop, the process got that only as text. This raises it.
        """
        if self._failure is not None:
            raise self._failure
        return None if self._parked is None else Suspend(self._parked.run_id)

    async def _make(self, call: Call, told: frozenset[int]) -> ToolResult:
        session = await agent_session(self._turn)
        source = self._questions if self._questions.has(call.name) else None
        result = await session.call(call, source=source, told=told)
        if isinstance(result, Parked):
            self._parked = result
            waiting = _ParkedCall(call.id, call.name, call.arguments, told | session.told)
            await self._keep(result.run_id, waiting)
            return ToolResult(ASKED)
        self._parked = self._parked or self._questions.parked
        return result

    async def _waiting(self) -> dict[str, _ParkedCall]:
        note = (await agent_session(self._turn)).log.note(NOTE)
        return msgspec.json.decode(note or "{}", type=dict[str, _ParkedCall])

    async def _keep(self, run_id: str, call: _ParkedCall) -> None:
        """Add a waiting call to the log's note.

        Answered calls stay there too, because a rerun needs them, until newer ones push them out.
        """
        others = [one for one in (await self._waiting()).items() if one[0] != run_id]
        kept = dict([*others, (run_id, call)][-KEPT_CALLS:])
        log = (await agent_session(self._turn)).log
        await log.set_note(NOTE, msgspec.json.encode(kept).decode())
