"""What leaves a closed sandbox through its proxy. The network is a double, and no socket opens."""

import asyncio
import os
import socket
from types import SimpleNamespace

import httpx2
import pytest

from crewlet.agents.gateway import tunnel
from crewlet.agents.gateway.exchange import Client, Refusal
from crewlet.agents.gateway.refusals import Refusals
from crewlet.agents.gateway.upstream import Upstream
from crewlet.agents.workspaces.sandbox.mirrors import Mirror
from crewlet.company.hosts import Hosts
from crewlet.company.secret import Secret
from tests.guards.virtual import virtual

GOOD, DOWN, INNER = "192.0.2.1", "192.0.2.2", "198.51.100.1"
NAMES = {
    "good.test": [GOOD],
    "inner.test": [INNER],
    "mixed.test": [INNER, GOOD],
    "second.test": [DOWN, GOOD],
    "first.test": [GOOD, DOWN],
    "down.test": [DOWN],
    "last.test": [GOOD, INNER],
    "mirror.invalid": [INNER],
}
OK = b"HTTP/1.1 200 OK\r\n\r\n"
PROXY = "http://proxy.invalid"


class Peer:
    """One end of a connection. It has sent `data`, and closes after `open_s`."""

    def __init__(self, data, open_s):
        self.reader = asyncio.StreamReader()
        self.reader.feed_data(data)
        asyncio.get_running_loop().call_later(open_s, self.reader.feed_eof)
        self.transport = self
        self.got = b""
        self.is_aborted = self.got_end = False
        self.drains = 0

    def write(self, data):
        self.got += data

    async def drain(self):
        self.drains += 1

    def can_write_eof(self):
        return True

    def write_eof(self):
        self.got_end = True

    def abort(self):
        self.is_aborted = True
        self.reader.feed_eof()

    def is_closing(self):
        return self.is_aborted


class Network:
    def __init__(self):
        self.looked_up = []
        self.connected = []
        self.relayed = []
        self.answer = OK

    async def getaddrinfo(self, host, port, **options):
        self.looked_up.append(host)
        if host not in NAMES:
            raise socket.gaierror("unknown name")
        return [(0, 0, 0, "", (address, port)) for address in NAMES[host]]

    async def open_connection(self, host, port, *, limit, ssl):
        if host == DOWN:
            await asyncio.sleep(60)
        self.connected.append(f"{host}:{port}{ssl or ''}")
        self.host = Peer(b"", 3)
        asyncio.get_running_loop().call_later(0.5, self.host.reader.feed_data, self.answer)
        return self.host.reader, self.host

    async def relay(self, exchange, mirrors):
        self.relayed += mirrors

    async def ask(self, line, rest="\r\n", *, later=b"", more=()):
        """Return the status and the text of a refusal, or else ''."""
        asyncio.get_running_loop().getaddrinfo = self.getaddrinfo
        request = f"{line} HTTP/1.1\r\nHost: other.invalid\r\n{rest}".encode()
        self.command = Peer(request, 2 if later else 100)
        exchange = await anext(Client(self.command.reader, self.command).exchanges())
        asyncio.get_running_loop().call_later(1, self.command.reader.feed_data, later)
        hosts = Hosts(["*.test", "192.0.2.0/24", *more])
        try:
            await tunnel.Tunnels(hosts, Refusals(lambda *_: None))(exchange)
        except Refusal as refusal:
            return f"{refusal.status} {refusal}"
        return ""


@pytest.fixture
def net(monkeypatch):
    net = Network()
    mirrors = [Mirror("https://mirror.invalid"), Mirror("https://login.invalid", Secret("key"))]
    monkeypatch.setattr(os, "environ", {})
    monkeypatch.setattr(asyncio, "open_connection", net.open_connection)
    monkeypatch.setattr(tunnel.network, "tls_context", lambda: " with TLS")
    monkeypatch.setattr(tunnel, "relay", net.relay)
    monkeypatch.setattr(tunnel, "UserMirrors", lambda: SimpleNamespace(mirrors=mirrors))
    return net


@pytest.mark.parametrize("proxy", ["", PROXY])
@pytest.mark.parametrize(
    ("line", "status"),
    [
        ("CONNECT other.invalid:443", "403"),
        ("CONNECT goodtest:443", "403"),
        ("CONNECT good.test:22", "403"),
        ("CONNECT mirror.invalid:443", "403"),
        ("GET http://good.test.invalid/", "403"),
        ("GET http://other.invalid@good.test/", "400"),
        ("CONNECT good.test:0", "400"),
        ("CONNECT http://good.test", "400"),
        ("GET good.test/", "400"),
    ],
)
@virtual
async def test_a_host_that_is_not_listed_is_not_even_looked_up(net, line, status, proxy):
    os.environ["ALL_PROXY"] = proxy
    assert (await net.ask(line)).startswith(status)
    assert net.looked_up == net.connected == []


@pytest.mark.parametrize(
    ("name", "proxy", "connected", "refusal"),
    [
        ("good.test", "", f"{GOOD}:443", ""),
        ("mixed.test", "", f"{GOOD}:443", ""),
        ("first.test", "", f"{GOOD}:443", ""),
        ("second.test", "", f"{GOOD}:443", ""),
        ("mirror.invalid", "", f"{INNER}:443", ""),
        ("login.invalid", "", "", ""),
        ("inner.test", "", "", INNER),
        ("down.test", "", "", "502 cannot reach down.test: no answer"),
        ("unknown.test", "", "", "502 cannot reach unknown.test: unknown name"),
        ("unknown.test", PROXY, "proxy.invalid:80", ""),
        ("good.test", f"{PROXY}:3128", "proxy.invalid:3128", ""),
        ("good.test", "https://proxy.invalid", "proxy.invalid:443 with TLS", ""),
        ("good.test", "socks5://proxy.invalid", "", "not an HTTP proxy"),
        ("last.test", PROXY, "", INNER),
    ],
)
@virtual
async def test_a_listed_name_leads_to_no_inner_address(net, name, proxy, connected, refusal):
    os.environ["HTTPS_PROXY"] = proxy
    said = await net.ask(f"CONNECT {name}", more=["mirrors"])
    assert refusal in said if refusal else not said
    assert "".join(net.connected) == connected
    assert bool(net.relayed) == (name == "login.invalid")


@virtual
async def test_a_tunnel_carries_all_bytes_both_ways(net):
    net.answer = b"answer"
    await net.ask("CONNECT good.test:443", "\r\nearly ", later=b"late")
    assert (net.host.got, net.command.got) == (b"early late", OK + b"answer")
    assert net.host.drains and net.host.got_end and net.host.is_aborted


@pytest.mark.parametrize(("login", "encoded"), [("me:p%40ss", b"bWU6cEBzcw=="), ("me", b"bWU6")])
@virtual
async def test_the_login_for_the_nodes_proxy_goes_only_there(net, login, encoded):
    os.environ["HTTPS_PROXY"] = f"http://{login}@proxy.invalid"
    net.answer = b"HTTP/1.1 407 No\r\n\r\n"
    assert (await net.ask("CONNECT good.test:443")).endswith("the node's proxy answers 407")
    assert net.host.got.startswith(b"CONNECT good.test:443 ")
    assert net.host.got.endswith(b"Proxy-Authorization: Basic %b\r\n\r\n" % encoded)
    assert net.host.is_aborted and net.command.got == b""


@pytest.mark.parametrize(
    ("proxy", "target", "login"),
    [
        ("", "/a", ""),
        ("http://me@proxy.invalid", "http://good.test/a", "Proxy-Authorization: Basic bWU6\r\n"),
    ],
)
@pytest.mark.parametrize(
    ("dropped", "kept", "body"),
    [
        ("proxy-authorization: own", "content-length: 2", "hi"),
        ("content-length: 1", "transfer-encoding: chunked", "2\r\nhi\r\n0\r\n\r\n"),
    ],
)
@virtual
async def test_no_second_request_follows_an_allowed_one(
    net, proxy, target, login, dropped, kept, body
):
    os.environ["HTTP_PROXY"] = proxy
    second = "GET http://other.invalid/ HTTP/1.1\r\n\r\n"
    rest = f"{dropped}\r\n{kept}\r\n\r\n{body}{second}"
    await net.ask("POST http://good.test/a", rest, later=second.encode())
    head = f"POST {target} HTTP/1.1\r\nHost: good.test\r\nConnection: close\r\n"
    assert net.host.got.decode() == f"{head}{kept}\r\n{login}\r\n{body}"
    assert net.connected[0].endswith(":80") and net.host.drains
    assert net.command.got == OK


@pytest.mark.parametrize("kind", [httpx2.ConnectTimeout, httpx2.ReadError])
@virtual
async def test_a_failed_request_of_the_node_has_a_reason_although_its_error_has_no_text(kind):
    async def pool(url):
        raise kind("")

    upstream = Upstream()
    upstream._pool = pool
    with pytest.raises(Refusal, match=kind.__name__):
        async with upstream.request("GET", "https://good.test", {}, None):
            pass
