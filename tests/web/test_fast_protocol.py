"""Plain webhooks and other requests on one connection of the webhook port."""

import asyncio

import pytest
from starlette.requests import Request
from starlette.responses import Response

from crewlet.web.server import WebServer

pytestmark = pytest.mark.real


def request(body, more=b""):
    head = b"POST / HTTP/1.1\r\nHost: h\r\n%sContent-Length: %d\r\n\r\n"
    return head % (more, len(body)) + body


UPGRADE = request(b"<2>", b"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n")
CHUNKED = b"POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n<2>\r\n0\r\n\r\n"
PLAIN, FIRST, LAST = request(b"<2>"), request(b"<1>"), request(b"<3>", b"Connection: close\r\n")


async def echo(scope, receive, send):
    await Response(await Request(scope, receive).body(), 202)(scope, receive, send)


@pytest.mark.parametrize("second", [PLAIN, UPGRADE, CHUNKED], ids=["plain", "upgrade", "chunked"])
@pytest.mark.parametrize("cut", [0, 20, len(FIRST) - 1, len(FIRST), len(FIRST) + 20])
def test_each_request_is_answered_in_order_wherever_a_read_ends(second, cut):
    async def main():
        server, data = WebServer(), FIRST + second + LAST
        await server.start(echo)
        try:
            reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
            for part in (data[:cut], data[cut:]):
                writer.write(part)
                await asyncio.sleep(0.005)
            answers = await asyncio.wait_for(reader.read(), 20)
            writer.close()
        finally:
            await server.stop()
        bodies = [one[-3:] for one in answers.split(b"HTTP/1.1 202")[1:]]
        assert bodies == [b"<1>", b"<2>", b"<3>"]

    asyncio.run(main())
