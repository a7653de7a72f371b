"""Each client reaches a server of a private authority through tinyproxy, or says `certificate`."""

import asyncio
import os
import select
import shutil
import socket
import socketserver
import ssl
import subprocess
import sys
import threading
from contextlib import aclosing, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest
from websockets.asyncio.client import connect

from actors.system import SystemClock
from crewlet.agents.gateway.upstream import Upstream
from crewlet.agents.models.model import PROBE, Model
from crewlet.agents.processes.environment import child_environment
from crewlet.agents.tools.toolbox import Toolbox
from crewlet.agents.workspaces.git import git
from crewlet.common import network
from crewlet.company import parse_company
from crewlet.company.secret import Secret
from crewlet.company.sign_in import OidcSettings
from crewlet.features.outbound.api import VendorApi, open_client
from crewlet.features.outbound.hook import post_notice
from crewlet.web.api.oidc import Provider
from crewlet.web.mattermost_api import MattermostApi
from crewlet.web.slack_socket import SlackSocket
from tests.broker.authority import Authority
from tests.end_to_end.harness import until
from tests.end_to_end.test_first_day import RIGHT, crewlet  # noqa: F401 - a fixture
from tests.real.parts import program
from tests.real.vendor_server import MODELS, VendorServer, shell

pytestmark = [pytest.mark.real, pytest.mark.certifies(940)]


@contextmanager
def serving(server, tls):
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    server.daemon_threads = True
    threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
    with server:
        try:
            yield f"https://localhost:{server.server_address[1]}"
        finally:
            server.shutdown()


@pytest.fixture
def office(tmp_path, monkeypatch):
    """A proxy that asks for a password, and a server that answers each request with 404."""
    if shutil.which("tinyproxy") is None:
        pytest.skip("tinyproxy is not installed")
    authority = Authority(tmp_path, "ours")
    signed = authority.signed("server")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(signed.cert, signed.key)
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            requests.append(self.path)
            self.send_error(404)

        do_POST = do_GET

    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    log = tmp_path / "proxy.log"
    settings = tmp_path / "proxy.conf"
    settings.write_text(f'Port {port}\nListen 127.0.0.1\nBasicAuth kim pw\nLogFile "{log}"\n')
    monkeypatch.setattr(network, "_ANCHORS", ())
    for name in network.VARIABLES:
        monkeypatch.setenv(name, "")  # so that it is restored, also if the node sets it
        monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("HTTPS_PROXY", f"http://kim:pw@127.0.0.1:{port}")
    network._context.cache_clear()
    network._merged.cache_clear()
    with (
        subprocess.Popen(["tinyproxy", "-d", "-c", settings]) as proxy,
        serving(ThreadingHTTPServer(("127.0.0.1", 0), Handler), tls) as url,
    ):
        try:
            until(lambda: log.exists() and "Accepting" in log.read_text(), 60)
            yield SimpleNamespace(url=url, ca=authority.ca, tls=tls, requests=requests, log=log)
        finally:
            proxy.kill()


def company(keys):
    return parse_company(f"name: T\nroles: [{{name: dev}}]\n{keys}", env={"KEY": RIGHT})


async def model(url, provider="openai: m"):
    spec = company(f"models: {{m: {{{provider}, base_url: '{url}', key: '${{KEY}}'}}}}").models["m"]
    error = await Model(spec).client.complete([PROBE])
    return error.reason if error.kind == "setup" else ""


async def tool_server(url):
    acme = company(f"tools: {{s: {{url: '{url}', read: ['*']}}}}")
    toolbox = Toolbox(lambda: acme)
    try:
        await toolbox.listing("dev", acme.seat("dev").tools[0])
    finally:
        await toolbox.stop()


async def gateway(url):
    async with aclosing(Upstream()) as upstream, upstream.request("GET", url, {}, None):
        pass


async def websocket(url):
    url = url.replace("http", "ws")
    await connect(url, **network.websocket_options(url))


async def child(*command):
    env = child_environment("basic") | {"NODE_USE_ENV_PROXY": "1"}
    return (await asyncio.to_thread(subprocess.run, command, env=env, capture_output=True)).stderr


def sign_in(url):
    settings = OidcSettings(issuer=url, client_id="c")
    return Provider(settings, url, SimpleNamespace(monotonic=float)).login_url("s", "n", "v")


CLIENTS = {
    "openai": model,
    "anthropic": lambda url: model(url, "anthropic: claude-sonnet-5-5"),
    "gemini": lambda url: model(url, "gemini: m"),
    "any-llm": lambda url: model(url, "provider: deepseek, model: m"),
    "gateway": gateway,
    "tool server": tool_server,
    "forge": lambda url: VendorApi("gitea", url, "t", open_client(url), SystemClock()).get("/"),
    "notice": lambda url: post_notice(Secret(url), {"text": "x"}, ""),
    "mattermost": lambda url: MattermostApi(url, Secret("t"), first_wait_s=0).me(),
    "slack": lambda url: SlackSocket(url, Secret("t"), None)._open(),
    "websocket": websocket,
    "sign-in": sign_in,
    "git": lambda url: git(None, "ls-remote", url),
    "curl": lambda url: child("curl", "-sS", url),
    "python": lambda url: child(sys.executable, "-c", f"import httpx2; httpx2.get('{url}')"),
    "node": lambda url: child(program("node"), "-e", f"fetch('{url}')"),
}


@pytest.mark.parametrize(
    "place", ["", "system", "SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS"]
)
def test_each_client_trusts_the_authority_wherever_it_is_named(office, monkeypatch, place):
    if place == "system":
        monkeypatch.setattr(network, "_STORES", (str(office.ca),))
        monkeypatch.setattr(network, "_ANCHORS", (str(office.ca.parent),))
    elif place:
        monkeypatch.setenv(place, str(office.ca))
    wrong = {}
    for name, client in CLIENTS.items():
        office.requests.clear()
        tunnels = office.log.read_text().count("CONNECT localhost")
        try:
            said = str(asyncio.run(client(office.url)))
        except Exception as error:
            said = str(error)
        for added in {"SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"} - {place}:
            os.environ.pop(added, None)  # one client must not help the next
        is_right = office.requests if place else "certificate" in said and not office.requests
        if not is_right or office.log.read_text().count("CONNECT localhost") == tunnels:
            wrong[name] = said
    assert wrong == {}


def test_a_program_is_held_with_the_reason_until_its_authority_is_named(office, crewlet):  # noqa: F811
    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(("127.0.0.1", port)) as far, suppress(OSError):
                other = {self.request: far, far: self.request}
                while data := (one := select.select(other, [], [])[0][0]).recv(65536):
                    other[one].sendall(data)

    env = crewlet.how["env"]
    env["PATH"] += f":{program('claude').parent}"
    env["HTTPS_PROXY"] = os.environ["HTTPS_PROXY"]
    relay = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay)
    with VendorServer().serving() as vendor, serving(relay, office.tls) as url:
        port = int(vendor.url.rpartition(":")[2])
        line = office.ca.read_text().splitlines()[1]
        look = f"echo found=$(cat $SSL_CERT_FILE $NODE_EXTRA_CA_CERTS | grep -cF '{line}')"
        vendor.script = [shell("claude", look), "Done."]
        crewlet("init", "--handler", "claude", "--base-url", url, "--model", MODELS["claude"])
        crewlet("secret", "set", "ANTHROPIC_API_KEY", stdin=RIGHT)
        with crewlet.up():
            crewlet("send", "dev", "Look")
            until(lambda: "certificate is not trusted" in crewlet("why", "dev"), 120)
            assert "NODE_EXTRA_CA_CERTS" in crewlet("why", "dev")
        env["NODE_EXTRA_CA_CERTS"] = str(office.ca)
        with crewlet.up():
            until(lambda: "found=2" in str(vendor.seen), 120)
