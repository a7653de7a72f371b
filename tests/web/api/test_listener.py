"""The listener on a real port: its settings, and WebSockets."""

import asyncio
import contextlib
import json
import socket

import httpx2
import pytest
from starlette.websockets import WebSocket
from websockets.asyncio.client import connect
from websockets.exceptions import InvalidStatus

from crewlet.company import DashboardSettings, check_node_settings, load_node_settings
from crewlet.company.node_file import NodeSettings, checked_settings
from crewlet.errors import ConfigError, NodeRefused
from crewlet.node.console.dashboard_lines import dashboard_lines
from crewlet.node.console.foreground import _settings
from crewlet.node.webhooks.http_ports import DashboardPort
from crewlet.web import WebServer
from tests.clocks import run_on_idle_time
from tests.web.api.served import bearer, close_code, listening, on_a_port, token


def stream(node, headers):
    url = node.node.api.url.replace("http", "ws") + "/ws/stream"
    # With a full queue of unread frames, the client would not read a pong either.
    return connect(url, additional_headers=headers, proxy=None, max_queue=None, open_timeout=None)


async def refused(node, headers):
    with pytest.raises(InvalidStatus) as caught:
        await stream(node, headers)
    return caught.value.response.status_code, json.loads(caught.value.response.body)["error"]


@pytest.mark.real
def test_a_socket_needs_a_login_and_ends_with_it(monkeypatch, caplog):
    monkeypatch.setattr("crewlet.web.api.sockets.MAX_SOCKETS", 2)

    async def test(node):
        url, _, code = (await node.one("dashboard"))["url"].partition("/#code=")
        async with httpx2.AsyncClient(trust_env=False, timeout=None) as http:
            answer = await http.post(f"{url}/session", json={"code": code})
        cookie = {"cookie": answer.headers["set-cookie"].partition(";")[0]}
        secret = await token(node)
        for headers in ({}, bearer("wrong"), bearer(code)):
            assert await refused(node, headers) == (401, "unauthorized")
        for headers in (cookie, {**cookie, "origin": "http://other.example"}):
            assert await refused(node, headers) == (403, "bad_origin")
        tab = await stream(node, {**cookie, "origin": url})
        program = await stream(node, bearer(secret))
        assert json.loads(await tab.recv())["type"] == "snapshot"
        assert await refused(node, bearer(secret)) == (429, "too_many")
        await node.node.api.authenticator.tokens.revoke("ci")  # as another node would
        assert await close_code(program) == 1008
        assert await refused(node, bearer(secret)) == (401, "unauthorized")
        await (await tab.ping())
        await node.node.api.stop()
        assert await close_code(tab) == 1012

    on_a_port(test)
    assert [record.message for record in caplog.records if record.levelname == "ERROR"] == []


@pytest.mark.long
def test_a_socket_ends_when_its_token_expires():
    async def test(node):
        tab = await stream(node, bearer(await token(node, days=3 / 86400)))
        assert await close_code(tab) == 1008

    on_a_port(test)


def test_the_head_timer_does_not_cut_a_websocket(monkeypatch):
    async def app(scope, receive, send):
        tab = WebSocket(scope, receive, send)
        await tab.accept()
        await tab.send_text(await tab.receive_text())

    async def main():
        loop, server = asyncio.get_running_loop(), WebServer(head_s=3600, sockets=True)
        await server.start(app)
        try:
            reader, writer = await asyncio.open_connection("127.0.0.1", server.port)
            url = f"ws://127.0.0.1:{server.port}"
            async with connect(url, proxy=None, open_timeout=None) as tab:
                real_time = loop.time
                monkeypatch.setattr(loop, "time", lambda: real_time() + 3601)
                assert await reader.read() == b""  # the timers have fired
                writer.close()
                await tab.send("alive")
                assert await tab.recv() == "alive"
        finally:
            await server.stop()

    run_on_idle_time(main())


@pytest.mark.real
def test_a_taken_default_port_is_replaced_and_a_chosen_one_is_refused(monkeypatch):
    async def main(port):
        monkeypatch.setattr("crewlet.node.webhooks.http_ports.DASHBOARD_PORT", port)
        async with listening(DashboardSettings()) as node:
            assert node.node.api.url.startswith("http://127.0.0.1:")
            assert not node.node.api.url.endswith(f":{port}")
        with pytest.raises(NodeRefused, match=r"in use.*`dashboard.port`"):
            async with listening(DashboardSettings(port=port)):
                pass
        for off in (None, DashboardSettings(enabled=False)):
            async with listening(off) as node:
                assert await dashboard_lines(node.node) == []
                assert (await node.refused("dashboard")).code == "no_listener"

    with socket.create_server(("127.0.0.1", 0)) as taken:
        asyncio.run(main(taken.getsockname()[1]))


@pytest.mark.real
def test_a_port_that_the_node_has_chosen_is_taken_again(monkeypatch, tmp_path):
    async def url():
        port = DashboardPort(NodeSettings(dashboard=DashboardSettings()))
        await port.open(None, tmp_path)
        try:
            return port.url
        finally:
            await port.close()

    with socket.create_server(("127.0.0.1", 0)) as taken:
        monkeypatch.setattr(
            "crewlet.node.webhooks.http_ports.DASHBOARD_PORT", taken.getsockname()[1]
        )
        first = asyncio.run(url())
        assert asyncio.run(url()) == first
    assert asyncio.run(url()) == first


@pytest.mark.parametrize(
    ("text", "port", "expected"),
    [
        ("", None, DashboardSettings()),
        ("", 8080, DashboardSettings()),
        ("", 0, DashboardSettings(port=0)),
        ("api: {port: 0}", None, DashboardSettings(port=0)),
        ("dashboard: {host: '::1', port: 9000}", 0, DashboardSettings(host="::1", port=9000)),
        ("dashboard: {enabled: false}", None, DashboardSettings(enabled=False)),
    ],
)
def test_up_serves_the_dashboard_unless_it_is_turned_off(tmp_path, text, port, expected):
    (file := tmp_path / "node.yaml").write_text(text)
    assert _settings(file, port).dashboard == expected
    assert (load_node_settings(file).dashboard is None) == ("dashboard" not in text)


@pytest.mark.parametrize("url", ["crew.example", "https://crew.example/?app", "http://[1:2]"])
def test_a_url_that_is_no_address_is_refused(tmp_path, url):
    (file := tmp_path / "node.yaml").write_text(f"dashboard: {{url: '{url}'}}")
    (problem,) = check_node_settings(file)
    assert "a scheme, a host and perhaps a path" in str(problem)


@pytest.mark.real
def test_the_greeting_has_a_login_link_only_on_a_persons_terminal(monkeypatch):
    async def test(node):
        for terminal, ci, link in [(False, "", False), (True, "1", False), (True, "", True)]:
            with monkeypatch.context() as patch:
                patch.setattr("os.isatty", lambda _, terminal=terminal: terminal)
                patch.setenv("CI", ci)
                last = (await dashboard_lines(node.node))[-1]
            assert node.node.api.url in last
            assert ("#code=" in last) == link == bool(await node.ask("token.ls"))

    on_a_port(test)


@pytest.mark.parametrize(
    ("path", "valid"),
    [("/crewlet", True), ("/a/b.c/", True), ("/../x", False), ("//x", False), ("/x?y", False)],
)
def test_the_dashboards_address_may_have_a_plain_path(path, valid):
    settings = NodeSettings(dashboard=DashboardSettings(url=f"https://example.com{path}"))
    with contextlib.nullcontext() if valid else pytest.raises(ConfigError, match="perhaps a path"):
        checked_settings(settings)
