"""Lets `crewlet tools` start a seat's tool server that needs a checkout, outside any turn."""

from crewlet.agents.services import AgentServices
from crewlet.agents.tools.caller import Scope
from crewlet.company import Seat
from crewlet.framework.feature import Host, Parts


async def setup(host: Host) -> Parts:
    return Parts(operator_scope=_operator_scope)


async def _operator_scope(agents: AgentServices, seat: Seat) -> Scope:
    from crewlet.features.landing.tool_trials.scope import operator_scope  # it imports the checks

    return await operator_scope(agents, seat)
