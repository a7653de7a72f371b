"""Builds the services that agents use on a node."""

from __future__ import annotations

from contextlib import AsyncExitStack
from pathlib import Path
from typing import TYPE_CHECKING

from crewlet.agents.memory import SeatMemory
from crewlet.agents.services import AgentServices
from crewlet.approvals.approvals import Approvals
from crewlet.approvals.notify import Notifier
from crewlet.approvals.reminders import Reminders
from crewlet.budgets import Budgets
from crewlet.domains.tools import SeatTools
from crewlet.outbound import Poster
from crewlet.tools.toolbox import Toolbox
from crewlet.turn import Turn
from crewlet.wakes.comments import ItemComments
from crewlet.workspaces.service import Workspaces

if TYPE_CHECKING:
    from crewlet.agents.session import AgentSession
    from crewlet.node.node import Node


def build_agent_services(node: Node, data: Path | None, closers: AsyncExitStack) -> AgentServices:
    """Build the services. Those that hold resources push their clean-up on `closers`."""
    budgets = Budgets(node.current.get, node.broker.store, node.queue, node.clock)
    closers.push_async_callback(budgets.close)
    poster = Poster(node.current.get, node.clock, ItemComments(node.state_logs, node.current.get))
    memory = SeatMemory(node.current.get, node.broker.store, node.clock)
    return AgentServices(
        company=node.current.get,
        node_id=node.node_id,
        store=node.broker.store,
        queue=node.queue,
        clock=node.clock,
        data=data,
        tool_sources=(
            _toolbox(node, closers),
            memory,
            SeatTools(node.state_logs, node.current.get),
        ),
        open_session=_open_session,
        budgets=budgets,
        workspaces=None if data is None else _workspaces(node, data, closers),
        approvals=_approvals(node, poster, closers),
        poster=poster,
        memory=memory,
    )


async def _open_session(turn: Turn) -> AgentSession:
    from crewlet.agents.session import agent_session  # most handlers never need it

    return await agent_session(turn)


def _approvals(node: Node, poster: Poster, closers: AsyncExitStack) -> Approvals:
    reminders = Reminders(
        node.runs,
        Notifier(node.current.get, node.current.folder.absolute(), poster),
        node.current.get,
        node.clock,
        node.node_id,
        node.fleet.owner_of,
    )
    node.runs.on_request(reminders.watch)
    closers.push_async_callback(reminders.stop)
    return Approvals(node.runs, node.current.get, node.clock, node.node_id)


def _toolbox(node: Node, closers: AsyncExitStack) -> Toolbox:
    toolbox = Toolbox(
        node.current.get,
        owns=lambda handle: node.fleet.owner_of(handle) == node.node_id,
        max_servers=node.settings.node.max_tool_servers,
        folder=node.current.folder.absolute(),
    )
    closers.push_async_callback(toolbox.stop)
    return toolbox


def _workspaces(node: Node, data: Path, closers: AsyncExitStack) -> Workspaces:
    workspaces = Workspaces(data, node.current.folder.absolute(), node.clock)
    closers.push_async_callback(workspaces.close)
    workspaces.start()
    return workspaces
