"""Servers that we did not write, old and new versions of the protocol, and progress."""

import asyncio
import base64
import json
import sys

import pytest

from crewlet.agents.tools import listings
from crewlet.turns.contract.tool import ToolsUnavailable, instructions_of
from tests.agents.tools.servers import (
    Seats,
    answers_of,
    calling,
    company_text,
    running,
    starts,
    tiny,
    until,
)
from tests.agents.tools.shop import PNG, listening, open_shop

pytestmark = pytest.mark.real


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(
    ("sse", "protocol"), [(False, "auto"), (False, "initialize"), (True, "auto"), (True, "sse")]
)
def test_all_that_a_fastmcp_server_sends_is_used(sse, protocol):
    async def main():
        async with (
            open_shop(sse=sse) as shop,
            Seats({"t": {**shop.keys, "protocol": protocol}}) as seats,
        ):
            assert instructions_of((await seats.tools()).values()).endswith("are in cents.")
            assert (await seats.call("t__orders")).text == 'Found 1 order.\n{"orders":["A-17"]}'
            assert (await seats.call("t__echo", text="a")).text == "a"
            [chart] = (await seats.call("t__chart")).images
            assert (chart.media_type, base64.b64decode(chart.data)) == ("image/png", PNG)
            assert "shop://report/1" in (await seats.call("t__link")).text
            assert "shop://report/{number}" in (await seats.call("t__read_resource")).text
            read = await seats.call("t__read_resource", uri="shop://report/1")
            assert read.text == "The full report 1"
            assert (await seats.call("t__read_resource", uri="shop://nothing")).failed

    asyncio.run(main())


def test_a_call_that_needs_the_clients_model_is_known_not_to_be_made():
    async def main():
        async with open_shop() as shop, Seats({"t": shop.keys}) as seats:
            result = await seats.call("t__summarise")
            assert result.text.startswith("The call was not made") and not result.unknown

    asyncio.run(main())


def test_the_reference_time_server_works(monkeypatch):
    monkeypatch.setattr("crewlet.agents.tools.stdio.NICENESS", 0)
    command = [sys.executable, "-m", "mcp_server_time", "--local-timezone", "UTC"]

    async def main():
        async with Seats({"t": {"command": command, "read": ["*"]}}) as seats:
            assert await seats.names() == ["t__convert_time", "t__get_current_time"]
            result = await seats.call("t__get_current_time", timezone="Asia/Tokyo")
            assert json.loads(result.text)["datetime"].endswith("+09:00")

    asyncio.run(main())


def test_a_server_that_dies_at_the_probe_is_started_with_the_handshake(tmp_path):
    async def main():
        async with Seats({"t": tiny(tmp_path, env={"AT_PROBE": "die"})}) as seats:
            await seats.pid("dev")
            assert len(starts(tmp_path)) == 2
            await seats.pid("ops")
            assert len(starts(tmp_path)) == 3
        keys = tiny(tmp_path, env={"AT_PROBE": "hang"}, protocol="initialize")
        async with Seats({"t": keys}) as seats:
            await seats.pid()
            assert len(starts(tmp_path)) == 4

    asyncio.run(main())


@pytest.mark.long
def test_a_server_that_falls_silent_at_the_probe_is_started_with_the_handshake(tmp_path):
    async def main():
        keys = tiny(tmp_path, env={"AT_PROBE": "hang"}, start_timeout_s=12)
        async with Seats({"t": keys}) as seats:
            assert await seats.pid() == starts(tmp_path)[1]

    asyncio.run(main())


def changing_server(names, ttl_ms, bus=None):
    """A server of 2026-07-28 that lists `names`."""
    from mcp import types
    from mcp.server.lowlevel import Server
    from mcp.server.subscriptions import ListenHandler

    async def list_tools(context, params):
        tools = [types.Tool(name=name, input_schema={"type": "object"}) for name in names]
        return types.ListToolsResult(tools=tools, ttl_ms=ttl_ms)

    listen = {"on_subscriptions_listen": ListenHandler(bus)} if bus else {}
    return lambda base: Server("s", on_list_tools=list_tools, **listen).streamable_http_app()


@pytest.mark.parametrize(
    ("ttl_ms", "later_s", "seen"),
    [(600_000, 601, 2), (600_000, 1, 1), (1, 1, 2), (0, -60, 1), (0, 10, 2), (10**9, 3601, 2)],
)
def test_a_list_is_kept_for_as_long_as_its_server_says(ttl_ms, later_s, seen, monkeypatch):
    async def main():
        names, now = ["a"], listings._now
        async with (
            listening(changing_server(names, ttl_ms)) as base,
            Seats({"t": {"url": f"{base}/mcp", "read": ["*"]}}) as seats,
        ):
            await seats.names()
            names.append("b")
            monkeypatch.setattr(listings, "_now", lambda: now() + later_s)
            assert len(await seats.names()) == seen

    asyncio.run(main())


def test_a_change_is_heard_through_a_subscription():
    from mcp.server.subscriptions import InMemorySubscriptionBus, ToolsListChanged

    async def main():
        names, bus = ["a"], InMemorySubscriptionBus()
        async with (
            listening(changing_server(names, 600_000, bus)) as base,
            Seats({"t": {"url": f"{base}/mcp", "read": ["*"]}}) as seats,
            asyncio.timeout(60),
        ):
            await seats.names()
            names.append("b")
            while await seats.names() != ["t__a", "t__b"]:
                await bus.publish(ToolsListChanged())
                await asyncio.sleep(0.01)

    asyncio.run(main())


def test_why_shows_the_progress_of_a_call(tmp_path):
    company = company_text({"t": tiny(tmp_path, env={"EXTRA_TOOLS": "slow"})})

    async def main():
        async with running(company, calling(("t__slow", {}))) as operated, asyncio.timeout(60):
            answers = answers_of(operated)
            await operated.node.send("dev", "go")
            shown = "it waits for t__slow (3 of 10, copying)"
            while shown not in json.dumps(await operated.ask("why", handle="dev")):
                await asyncio.sleep(0.01)
            (tmp_path / "comments.open").touch()
            await until(lambda: answers)

    asyncio.run(main())


def test_a_start_that_takes_too_long_names_its_key(tmp_path):
    async def main():
        async with Seats(
            {"t": tiny(tmp_path, env={"START": "hang"}, start_timeout_s=0.1)}
        ) as seats:
            with pytest.raises(ToolsUnavailable, match=r"0.1 s \(`start_timeout_s`\)"):
                await seats.names()

    asyncio.run(main())
