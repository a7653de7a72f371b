"""What a client accepts and refuses without a node."""

import asyncio
import inspect
import math
import os
import pickle
import subprocess
import sys
from datetime import timedelta
from decimal import Decimal
from fractions import Fraction

import pytest

from crewlet import AsyncClient, Client, Node
from crewlet.client.over_socket import SocketTransport
from crewlet.errors import NodeRefused
from tests.released.checkout import ROOT

TYPED = """
from pathlib import Path
from typing import assert_type

from crewlet import AsyncClient, Client
from crewlet.errors import PublishUnknown, TaskTimeout

async def main() -> None:
    try:
        assert_type(Client(".crewlet").request("dev", "hi", id="k"), str)
        assert_type(Client(Path("data")).send("dev", "hi").repeated, bool)
        assert_type(await AsyncClient("http://a", "http://b", token="t").request("dev", "hi"), str)
        assert_type((await AsyncClient().send("dev", "hi")).event_id, str)
        Client().send("dev", b"hi")  # type: ignore[arg-type]
    except (PublishUnknown, TaskTimeout) as error:
        assert_type(error.id, str)
"""


@pytest.mark.parametrize("method", ["send", "request"])
def test_both_clients_have_the_arguments_of_a_node(method):
    def parameters(kind):
        return inspect.signature(getattr(kind, method)).parameters

    assert parameters(Client) == parameters(AsyncClient) == parameters(Node)


@pytest.mark.certifies(1631)
@pytest.mark.parametrize(
    "wrong",
    [
        {"handle": None},
        {"handle": "\ud800"},
        {"text": b"hi"},
        {"text": "\ud800"},
        {"text": "\n" * 4_000_000},
        {"sender": 7},
        {"conversation": "a b"},
        {"id": ""},
        {"id": 7},
        {"timeout_s": 0},
        {"timeout_s": float("nan")},
    ],
)
def test_a_wrong_argument_fails_before_any_try(tmp_path, wrong):
    with pytest.raises((NodeRefused, ValueError)) as raised:
        Client(tmp_path).request(**{"handle": "dev", "text": "hi", **wrong})
    assert str(tmp_path) not in str(raised.value)


@pytest.mark.parametrize(
    ("node", "token"),
    [
        ("127.0.0.1:18400", None),
        ("nats://127.0.0.1:4222", None),
        ("http://", None),
        ("http://127.0.0.1:port", None),
        ("http://ada:secret@127.0.0.1", None),
        ("http://127.0.0.1/#login=secret", None),
        ("http://127.0.0.1", "secret\nsecret"),
        ("crewlet_web_" + "secret" * 7, None),
    ],
)
def test_a_malformed_address_or_token_is_refused_without_its_secret(node, token):
    with pytest.raises(ValueError, match=r"URL|token") as raised:
        Client(node, token=token)
    assert "secret" not in str(raised.value)


@pytest.mark.real
@pytest.mark.long
def test_a_users_file_passes_mypy_strict(tmp_path):
    (tmp_path / "program.py").write_text(TYPED)
    command = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "program.py"]
    subprocess.run(command, cwd=tmp_path, env={**os.environ, "MYPYPATH": str(ROOT)}, check=True)


@pytest.mark.parametrize("limit", [None, "5", timedelta(seconds=5), [5], -1, 1j])
@pytest.mark.parametrize(("method", "name"), [("send", "within_s"), ("request", "timeout_s")])
def test_a_wrong_time_limit_is_named(tmp_path, method, name, limit):
    with pytest.raises(ValueError, match=name):
        getattr(Client(tmp_path), method)("dev", "hi", **{name: limit})
    with pytest.raises(ValueError, match=name):
        asyncio.run(getattr(AsyncClient(tmp_path), method)("dev", "hi", **{name: limit}))


@pytest.mark.parametrize("limit", [5, 0.5, True, math.inf, Fraction(1, 2), Decimal(5)])
def test_each_kind_of_positive_number_is_a_time_limit(monkeypatch, limit):
    rows = [{"event_id": "e", "repeated": False, "outcome": "ack", "final": True, "answer": "ok"}]
    monkeypatch.setattr(SocketTransport, "call", lambda *_: rows)
    assert Client().request("dev", "hi", timeout_s=limit) == "ok"


@pytest.mark.parametrize("name", ["handle", "text", "sender", "conversation", "id"])
@pytest.mark.parametrize("value", [b"a", "\ud800", object()], ids=["bytes", "surrogate", "object"])
def test_a_wrong_part_of_a_task_is_named(tmp_path, name, value):
    with pytest.raises(NodeRefused, match=f"'s {name}|a {name}'s"):
        Client(tmp_path).send(**{"handle": "dev", "text": "hi", name: value})


@pytest.mark.parametrize(
    ("node", "token", "said"),
    [
        (["http://ada:secret@127.0.0.1"], None, r"not list.*\*nodes"),
        (("a", "b"), None, r"not tuple.*\*nodes"),
        (None, None, "`nodes`.*not NoneType"),
        (18400, None, "`nodes`.*not int"),
        (b"data", None, "`nodes`.*not bytes"),
        ("da\0ta", None, "`nodes`"),
        ("\ud800", None, "`nodes`"),
        ("~no-such-user/data", None, "`nodes`"),
        ("http://127.0.0.1:184000", None, "URL"),
        ("http://127.0.0.1/\ud800", None, "URL"),
        ("http://127.0.0.1", b"secret", "`token`.*not bytes"),
        ("http://127.0.0.1", ["secret"], "`token`.*not list"),
    ],
)
def test_a_wrong_node_or_token_is_named(node, token, said):
    with pytest.raises(ValueError, match=said) as raised:
        Client(node, token=token)
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_pickled_client_keeps_its_nodes_and_token_but_no_times(tmp_path, kind):
    client = kind("https://127.0.0.1:1/api", tmp_path, token="t")
    client._targets[0].retry_at = 1e9
    over_http, over_socket = pickle.loads(pickle.dumps(client))._targets
    request = over_http.transport._request("send", {}, 1.0)
    assert request.url == "https://127.0.0.1:1/api/acts/send"
    assert request.headers["authorization"] == "Bearer t"
    assert over_http.retry_at == -math.inf
    assert over_socket.transport.name == str(tmp_path)
