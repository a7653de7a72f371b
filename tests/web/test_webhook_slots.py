"""A delivery that fails returns what it has taken of the endpoint's limits."""

import httpx2
from web_edge import FakeEdge, signed

from actors.ports import Unavailable
from crewlet.web import Limits, make_app
from tests.guards.virtual import virtual

BODY = b'{"action":"opened"}'


@virtual
async def test_deliveries_are_accepted_again_after_an_outage_of_the_broker():
    edge = FakeEdge()
    app = make_app(edge, Limits(publishing=1, buffered_bytes=len(BODY)))
    async with httpx2.AsyncClient(transport=httpx2.ASGITransport(app)) as client:

        async def deliver():
            url = "http://node/webhooks/github"
            return (await client.post(url, content=BODY, headers=signed(BODY))).status_code

        edge.error = Unavailable("gone")
        assert await deliver() == 503
        edge.error = None
        assert await deliver() == 202
