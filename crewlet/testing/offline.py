"""Cuts a company off from the outside, for tests and the simulation."""

import inspect
import json
import re
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from actors.ports import Clock
from crewlet.agents.models.scripted import URL
from crewlet.agents.tools.offer import ListedTool, offered_by
from crewlet.broker.memory.client import MemoryClient
from crewlet.company import Company, HandlerSpec, NodeIdentity, NodeSettings, Seat, env_file
from crewlet.company.load import load_company
from crewlet.company.sections.agent import AgentSpec
from crewlet.company.sections.endpoint import ModelEndpoint
from crewlet.company.sections.models import ModelSpec, Price
from crewlet.errors import ConfigError
from crewlet.features.landing.polling import feature as polling
from crewlet.framework.feature import Host, Parts
from crewlet.node import Node
from crewlet.turns.contract.tool import Tool, ToolResult
from crewlet.turns.contract.turn import Turn

MODEL: Final = ModelSpec(
    name="(scripted)",
    endpoint=ModelEndpoint(model="scripted", base_url=URL),
    price=Price(input=0, output=0),
    context_tokens=200_000,
)
"""The model of a seat whose own handler cannot run."""


def loaded(company: Company | Path | str) -> tuple[Company, Path | None]:
    """Return the company and its folder. A variable that is not set gets a made-up value."""
    if isinstance(company, Company):
        return company, None
    path = Path(company)
    text = path.read_text(encoding="utf-8", errors="replace") if path.is_file() else ""
    made_up = {
        name: "https://unset.invalid" if "URL" in name else f"unset-{name}"
        for name in re.findall(r"\$\{(\w+)\}", text)
    }
    return load_company(path, env=made_up | env_file.variables(path.parent)), path.parent


def offline(company: Company, is_replaced: Callable[[HandlerSpec], bool]) -> Company:
    """Leave out what would reach another system or need a certain node.

    A seat whose handler `is_replaced` gets the `agent` handler.
    """

    def handler(spec: HandlerSpec | None) -> HandlerSpec | None:
        if spec is None or not is_replaced(spec):
            return spec
        return HandlerSpec(agent=AgentSpec(models=(MODEL.name,)), timeout_s=spec.timeout_s)

    def seat(one: Seat) -> Seat:
        return replace(one, handler=handler(one.handler), tools=(), placement=None)

    return replace(
        company,
        seats=tuple(map(seat, company.seats)),
        handler=handler(company.handler),
        models={**company.models, MODEL.name: MODEL},
        auxiliary_models={},
        embeddings=None,
        integrations=type(company.integrations)(),
        posting=replace(company.posting, tokens={}, apps={}),
        approvals=replace(company.approvals, notify=(), notify_url=None),
        schedules=(),
        workspaces={},
    )


def without_handlers(company: Company) -> Company:
    """Return the company `offline`, with no handler, so that a node's `turn` serves all."""
    seats = tuple(replace(seat, handler=None) for seat in company.seats)
    return offline(replace(company, seats=seats, handler=None), lambda spec: False)


def node_of(
    company: Company,
    folder: Path | None,
    client: MemoryClient,
    clock: Clock | None,
    added: Parts,
    turn: Callable[..., Any] | None = None,
) -> Node:
    """Return a node that opens no port and writes no file."""

    async def setup(host: Host) -> Parts:
        return added

    node = Node(
        company,
        turn=turn,
        settings=NodeSettings(node=NodeIdentity(id=client.node_id)),
        folder=folder,
        broker=client,
        clock=clock,
        web=False,
        admin=False,
    )
    node.features.remove(polling.setup)
    node.features.append(setup)
    return node


class FunctionTools:
    """A ToolSource with functions in the place of tool servers, under the file's rules.

    Raises ConfigError for a name that no seat would be offered.
    """

    def __init__(self, company: Company, functions: Mapping[str, Callable[..., Any]]) -> None:
        self._functions = functions
        self._tools = {seat.handle: self._offered(seat) for seat in company.agents()}
        known = {tool.name for tools in self._tools.values() for tool in tools}
        if unknown := sorted(functions.keys() - known):
            raise ConfigError(
                f"no seat has the tool {unknown[0]}: write SERVER__TOOL, with a server of `tools` "
                "and a tool that its `read` or `write` matches"
            )

    def _offered(self, seat: Seat) -> list[Tool]:
        tools = []
        for server in seat.tools:
            prefix = f"{server.name}__"
            listing = [
                ListedTool(name=name.removeprefix(prefix), parameters={"type": "object"})
                for name in self._functions
                if name.startswith(prefix)
            ]
            tools += [one.tool for one in offered_by(server, listing)]
        return tools

    async def tools(self, turn: Turn) -> Sequence[Tool]:
        return self._tools.get(turn.seat.handle, ())

    async def call(self, turn: Turn, name: str, arguments: Mapping[str, Any]) -> ToolResult:
        try:
            result = self._functions[name](**arguments)
            result = await result if inspect.isawaitable(result) else result
        except Exception as error:
            return ToolResult(f"{type(error).__name__}: {error}", failed=True)
        if isinstance(result, ToolResult):
            return result
        return ToolResult(result if isinstance(result, str) else json.dumps(result, default=str))
