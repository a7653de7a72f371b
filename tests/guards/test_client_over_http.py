"""What a client sends over HTTP, and which replies it takes for a node's word."""

from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

import httpx2
import pytest

from actors.system import run_virtual
from crewlet.client.over_http import HttpTransport
from crewlet.client.transport import Cause
from crewlet.common import network


@pytest.fixture(params=["blocking", "async"])
def node(request, monkeypatch):
    def respond(asked):
        node.asked = asked
        if isinstance(node.reply, Exception):
            raise node.reply
        return node.reply

    def call(verb, **args):
        if request.param == "blocking":
            return transport.call(verb, args, 60)
        return run_virtual(lambda: transport.acall(verb, args, 60))

    route = SimpleNamespace(transport=lambda *_, **__: httpx2.MockTransport(respond), proxy=None)
    monkeypatch.setattr(network, "route", lambda url: route)
    transport = HttpTransport("http://node.invalid/acme/", "key")
    node = SimpleNamespace(call=call, reply=httpx2.Response(200, json={"rows": []}))
    return node


@pytest.mark.parametrize("id", ["order#1", "a&id=b", "a+b", "50%25", "a/../b?c", "Größe 7"])
def test_the_node_is_asked_for_the_id_that_the_caller_gave(node, id):
    assert node.call("task.show", handle="dev", id=id) == []
    sent = urlsplit(node.asked.url.raw_path.decode())
    assert (sent.path, parse_qs(sent.query)) == ("/acme/tasks/dev", {"id": [id]})
    assert node.asked.headers["authorization"] == "Bearer key"


@pytest.mark.parametrize(
    ("status", "body", "cause"),
    [
        (200, "<html>", Cause.UNFIT),
        (200, "{}", Cause.UNFIT),
        (404, "<html>", Cause.UNFIT),
        (401, "<html>", Cause.REFUSED),
        (413, "<html>", Cause.REFUSED),
        (408, "<html>", Cause.SILENT),
        (429, "<html>", Cause.SILENT),
        (502, '{"rows": []}', Cause.SILENT),
        (503, '{"error": "unavailable", "message": "later"}', Cause.FAILING),
        (429, '{"error": "too_many", "message": "later"}', Cause.LIMITED),
        (400, '{"error": "bad_args", "message": "no"}', Cause.REFUSED),
    ],
)
def test_only_a_nodes_rows_confirm_a_send(node, status, body, cause):
    node.reply = httpx2.Response(status, text=body)
    assert node.call("send", handle="dev").cause is cause


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (httpx2.ConnectError, Cause.DOWN),
        (httpx2.ConnectTimeout, Cause.DOWN),
        (httpx2.WriteError, Cause.SILENT),
        (httpx2.ReadTimeout, Cause.SILENT),
        (httpx2.RemoteProtocolError, Cause.SILENT),
    ],
)
def test_a_send_may_be_stored_once_there_was_a_connection(node, error, cause):
    node.reply = error("broken")
    assert node.call("send", handle="dev").cause is cause


@pytest.mark.parametrize(("status", "cause"), [(404, Cause.SILENT), (403, Cause.REFUSED)])
def test_a_proxy_may_drop_the_route_to_a_node_that_has_answered(node, status, cause):
    node.call("send", handle="dev")
    node.reply = httpx2.Response(status, text="<html>")
    assert node.call("send", handle="dev").cause is cause


@pytest.mark.parametrize(
    ("status", "error", "cause"),
    [
        (404, "unknown_seat", Cause.REFUSED),
        (404, "not_found", Cause.UNFIT),
        (503, "unavailable", Cause.FAILING),
    ],
)
def test_a_cancel_tells_a_wrong_seat_from_an_old_node_and_an_outage(node, status, error, cause):
    node.reply = httpx2.Response(status, json={"error": error, "message": "no"})
    assert node.call("task.cancel", handle="dev", id="a").cause is cause
