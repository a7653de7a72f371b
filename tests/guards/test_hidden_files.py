"""Which keys and data of nodes a sandbox hides, and what a wrapper mounts."""

from pathlib import Path

import pytest

from crewlet.agents.workspaces.sandbox import neighbours
from crewlet.agents.workspaces.sandbox.wrapper import wrapped
from crewlet.broker.settings import LeafSettings, StreamSettings
from crewlet.errors import SeatBlocked
from crewlet.node.private_files import private_paths, url_secrets

BACKUP = '{"format": 3, "node": "n1", "logs": []}'


def make(root, name, text=""):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(text)


@pytest.mark.parametrize(
    ("file", "text", "hidden"),
    [
        ("other/node.lock", "", "other"),
        ("other/.crewlet/node.lock", "", "other/.crewlet"),
        ("store/jetstream/account/streams/a", "", "store"),
        ("backups/monday/manifest.json", BACKUP, "backups/monday"),
        ("site/manifest.json", '{"format": 3, "name": "site"}', ""),
        ("node.lock", "", ""),
    ],
)
def test_the_data_and_backups_of_neighbours_are_hidden(tmp_path, monkeypatch, file, text, hidden):
    monkeypatch.setattr(neighbours, "_with_socket", list)
    make(tmp_path, file, text)
    assert neighbours.data_near([tmp_path]) == {tmp_path / one for one in hidden.split()}


def test_a_running_node_is_hidden_anywhere_unless_it_has_the_turns_folder(tmp_path, monkeypatch):
    for name in ("far/node.lock", "own/node.lock", "own/company/file"):
        make(tmp_path, name)
    monkeypatch.setattr(neighbours, "_with_socket", lambda: [tmp_path / "far", tmp_path / "own"])
    assert neighbours.data_near([tmp_path / "own/company"]) == {tmp_path / "far"}


def test_the_store_the_variables_and_the_brokers_keys_are_private(tmp_path):
    data = tmp_path / "data"
    assert set(private_paths(StreamSettings(), data, tmp_path)) == {
        data / "stream",
        tmp_path / ".env",
    }
    external = StreamSettings(type="nats", url="tls://broker", creds_file="/keys/broker.creds")
    assert Path("/keys/broker.creds") in private_paths(external, data, tmp_path)
    leaf = StreamSettings(leaf=LeafSettings(urls=("tls://hub",), secret_file="/keys/leaf"))
    assert Path("/keys/leaf") in private_paths(leaf, data, tmp_path)


@pytest.mark.parametrize(
    ("url", "secrets"),
    [
        ("nats://broker:4222", set()),
        ("nats://token@broker", {"token"}),
        ("nats://me:a%40b@one, nats://you:pin@two", {"a%40b", "a@b", "pin"}),
    ],
)
def test_each_password_of_the_brokers_address_is_a_secret(url, secrets):
    assert set(url_secrets(StreamSettings(type="nats", url=url))) == secrets


def test_a_wrapper_mounts_only_the_checkout_for_writing_and_gets_no_key(tmp_path, monkeypatch):
    monkeypatch.setenv("MODEL_KEY", "secret")
    for name in ("tree/app.py", "docs/guide.md", "docs/.env", "keys/id"):
        make(tmp_path, name)
    tree, docs, keys = (tmp_path.resolve() / name for name in ("tree", "docs", "keys"))

    def command(hidden):
        words = ["run", "{path}:{mode}"]
        return wrapped(words, folder=tree, writable=[tree], readable=[docs, tree], hidden=[hidden])

    words = command(keys)
    assert words[:2] == ["env", "-i"] and "MODEL_KEY=secret" not in words
    assert words[words.index("run") :] == ["run", f"{docs}:ro", f"{tree}:rw"]
    with pytest.raises(SeatBlocked, match="cannot hide"):
        command(docs / ".env")
