"""The `openai` handler: the loop of crewlet.agents on one endpoint."""

import httpx2

from crewlet.agents.handler import LoopHandler
from crewlet.agents.limits import Limits
from crewlet.agents.loop import LoopSettings
from crewlet.agents.models import ModelChain
from crewlet.company.sections.endpoint import ModelEndpoint


class OpenAi(LoopHandler):
    """The handler for one endpoint."""

    def __init__(
        self, endpoint: ModelEndpoint, transport: httpx2.AsyncBaseTransport | None = None
    ) -> None:
        settings = LoopSettings(
            system=endpoint.system,
            limits=Limits(rounds=endpoint.rounds),
            tools=endpoint.tools,
            retry_at_limit=True,
        )
        super().__init__(ModelChain.of_endpoint(endpoint, transport), settings)
