"""Servers at a URL, against a scripted server on loopback."""

import asyncio
import json
from contextlib import asynccontextmanager

import pytest

from crewlet.errors import SeatBlocked
from crewlet.turns.contract.outcomes import blocked_by
from crewlet.turns.contract.tool import ToolsUnavailable
from crewlet.turns.contract.turn import Misconfigured, Unavailable
from tests.agents.tools.servers import Seats

pytestmark = pytest.mark.real

JSON = "content-type: application/json"
SSE = "content-type: text/event-stream"
STARTED = {
    "protocolVersion": "2025-06-18",
    "capabilities": {"tools": {}},
    "serverInfo": {"name": "scripted", "version": "1"},
}
LISTED = {"tools": [{"name": "pay", "inputSchema": {"type": "object"}}]}


def result(request, value):
    return json.dumps({"jsonrpc": "2.0", "id": request["id"], "result": value})


def text(request, size=2):
    return result(request, {"content": [{"type": "text", "text": "x" * size}]})


def answer(request, calls):
    match request.get("method"):
        case "initialize":
            return 200, f"{JSON}\r\nmcp-session-id: 1", result(request, STARTED)
        case "tools/list":
            return 200, JSON, result(request, LISTED)
        case "tools/call":
            return calls.pop(0)(request) if calls else (200, JSON, text(request))
    return (400 if "id" in request else 202 if request else 405), JSON, ""


@asynccontextmanager
async def served(*calls, token="right", listing=None, seen=None, **options):
    """Yield seats whose server answers tool calls with `calls`, and then normally.

    `listing` answers every request instead. `seen` receives the head of each request.
    """
    script = list(calls)

    async def serve(reader, writer):
        try:
            head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
            length = int((head.partition("content-length: ")[2] or "0").split()[0])
            request = json.loads(await reader.readexactly(length) or "{}")
            known = "authorization: bearer right" in head
            status, headers, body = answer(request, script) if known else (401, JSON, "")
            if listing:
                status, headers, body = listing
            if seen is not None:
                seen.append(head)
            if status:
                start = f"HTTP/1.1 {status} X\r\nconnection: close\r\n{headers}\r\n\r\n"
                writer.write((start + body).encode())
        except OSError, asyncio.IncompleteReadError:
            pass
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        keys = {
            "url": f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/mcp",
            "headers": {"Authorization": "Bearer ${T}"},
            "write": ["pay"],
        }
        async with Seats({"t": keys}, env={"T": token}, **options) as seats:
            yield seats


@pytest.mark.certifies(316)
@pytest.mark.parametrize(
    ("call", "sentence", "unknown"),
    [
        (lambda r: (200, JSON, text(r, 3_000_000)), "more than 2 MiB", True),
        (lambda r: (200, SSE, f"data: {text(r, 3_000_000)}\n\n"), "The tool server t", True),
        (lambda r: (200, f"{JSON}\r\ncontent-encoding: gzip", "x"), "compressed", True),
        (lambda r: (200, "content-type: text/html", "<html>"), "text/html", True),
        (lambda r: (503, JSON, ""), "answered HTTP 503", True),
        (lambda r: (0, "", ""), "closed the connection", True),
        (lambda r: (429, JSON, ""), "answered HTTP 429", False),
    ],
)
def test_a_bad_answer_to_a_write_fails_only_that_call(call, sentence, unknown):
    async def main():
        async with served(call) as seats:
            failed = await seats.call("t__pay")
            assert failed.failed and failed.unknown == unknown and sentence in failed.text
            assert (await seats.call("t__pay")).text == "xx"

    asyncio.run(main())


@pytest.mark.parametrize("status", [404, 400])
def test_a_forgotten_session_is_opened_again(status):
    error = {"code": -32000, "message": "Bad Request: No valid session ID provided"}
    body = json.dumps({"jsonrpc": "2.0", "error": error})

    async def main():
        async with served(lambda request: (status, JSON, body)) as seats:
            assert (await seats.call("t__pay")).text == "xx"

    asyncio.run(main())


def test_a_wrong_token_is_named_as_the_cause():
    async def main():
        async with served(token="wrong") as seats:
            with pytest.raises(ToolsUnavailable, match="t answered HTTP 401; check the token"):
                await seats.names()

    asyncio.run(main())


async def outcome_of(seats):
    with pytest.raises(ToolsUnavailable) as error:
        await seats.names()
    return blocked_by(error.value)


@pytest.mark.certifies(316)
@pytest.mark.parametrize(
    ("status", "kind"),
    [*((code, Unavailable) for code in (429, 503, 500, 408, 0)), (404, Misconfigured)],
)
def test_a_server_that_is_busy_or_down_is_an_outage(status, kind):
    async def main():
        async with served(listing=(status, JSON, "")) as seats:
            outcome = await outcome_of(seats)
            assert type(outcome) is kind
            assert status == 0 or f"HTTP {status}" in outcome.reason

    asyncio.run(main())


@pytest.mark.parametrize("status", [429, 503])
def test_a_server_that_asks_to_wait_gets_no_request_meanwhile(status):
    async def main():
        seen = []
        async with served(listing=(status, "retry-after: 120", ""), seen=seen) as seats:
            for _ in range(3):
                outcome = await outcome_of(seats)
                assert type(outcome) is Unavailable and 60 < outcome.retry_after_s <= 120
        assert len(seen) == 1

    asyncio.run(main())


def test_a_header_is_resolved_for_each_request():
    async def main():
        values, seen = ["Bearer right"], []

        async def latest(written):
            if not values:
                raise SeatBlocked("no token could be minted")
            return values[-1]

        async with served(token="stale", seen=seen, header_value=latest) as seats:
            assert (await seats.call("t__pay")).text == "xx"
            values.append("Bearer right-again")
            await seats.call("t__pay")
            assert "bearer right-again" in seen[-1]
            values.clear()
            refused = await seats.call("t__pay")
            assert not refused.unknown and "no token could be minted" in refused.text

    asyncio.run(main())
