"""What a client accepts and refuses without a node."""

import inspect
import os
import subprocess
import sys

import pytest

from crewlet import AsyncClient, Client, Node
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
