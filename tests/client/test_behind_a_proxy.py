"""Replies that come from a reverse proxy with TLS, and not from a node."""

import ssl
import threading
import time
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from crewlet.client.over_http import HttpTransport
from crewlet.errors import NodeRefused
from tests.broker.authority import Authority, needs_openssl

pytestmark = [pytest.mark.real, needs_openssl]

STORED = (200, b'{"rows": [{"event_id": "e", "repeated": false}]}', {})
ANSWER = (200, b'{"rows": [{"outcome": "ack", "final": true, "answer": "done"}]}', {})
CUT = (200, b'{"rows"', {"Content-Length": "100"})


def page(status, **headers):
    return status, b"<html>", headers


class Scripted(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.paths.append(self.path.partition("?")[0])
        status, body, headers = self.server.replies.pop(0)
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        self.do_GET()


@pytest.fixture
def proxy(tmp_path, monkeypatch):
    files = Authority(tmp_path, "office").signed("proxy")
    monkeypatch.setenv("NODE_EXTRA_CA_CERTS", files.ca)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(files.cert, files.key)
    with HTTPServer(("127.0.0.1", 0), Scripted) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.url = f"https://127.0.0.1:{server.server_port}/acme/"
        server.paths = []
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


def test_a_call_outlasts_the_errors_of_a_proxy(kind, proxy):
    proxy.replies = [page(502), STORED, page(504), page(404), page(429), CUT, ANSWER]
    assert kind(proxy.url).request("dev", "hi") == "done"
    assert proxy.paths == ["/acme/acts/send"] * 2 + ["/acme/answers/e"] * 5


@pytest.mark.parametrize("reply", [page(200), page(302, Location="/login"), page(401), page(413)])
def test_another_page_is_refused_and_no_redirect_is_followed(kind, proxy, reply):
    proxy.replies = [reply]
    with pytest.raises(NodeRefused, match=f"HTTP {reply[0]}"):
        kind(proxy.url).request("dev", "hi")
    assert len(proxy.paths) == 1


def test_an_unknown_authority_gets_no_token(kind, proxy, monkeypatch):
    monkeypatch.delenv("NODE_EXTRA_CA_CERTS")
    with pytest.raises(NodeRefused, match=r"not trusted.*restart this program"):
        kind(proxy.url, token="secret").request("dev", "hi")
    assert proxy.paths == []


@pytest.mark.certifies(1632)
def test_retry_after_has_seconds_or_a_date(proxy):
    values = ("3", formatdate(time.time() + 3600, usegmt=True), "soon")
    proxy.replies = [page(503, **{"Retry-After": value}) for value in values]
    waits = [HttpTransport(proxy.url, None).call("send", {}, 60).retry_after_s for _ in values]
    assert waits == [3, pytest.approx(3600, abs=300), 0]
