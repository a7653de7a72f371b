"""Builds the services that agents use on a node."""

from __future__ import annotations

from contextlib import AsyncExitStack
from pathlib import Path
from typing import TYPE_CHECKING

from crewlet.agents.services import AgentServices
from crewlet.budgets import Budgets

if TYPE_CHECKING:
    from crewlet.node.node import Node


def build_agent_services(node: Node, data: Path | None, closers: AsyncExitStack) -> AgentServices:
    """Build the services. Those that hold resources push their clean-up on `closers`."""
    budgets = Budgets(node.current.get, node.broker.store, node.queue, node.clock)
    closers.push_async_callback(budgets.close)
    return AgentServices(
        company=node.current.get,
        node_id=node.node_id,
        store=node.broker.store,
        queue=node.queue,
        clock=node.clock,
        data=data,
        budgets=budgets,
    )
