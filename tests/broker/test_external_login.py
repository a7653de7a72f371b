"""Logins and TLS at an operator's server, from the node file to a real nats-server."""

import asyncio
import json
from urllib.parse import quote

import pytest

from actors.ports import Unavailable
from crewlet.broker.coordination.store import LEASES
from crewlet.broker.factory import open_broker
from crewlet.broker.jetstream.wire import dial
from crewlet.broker.jetstream.wire.connection import NatsConnection
from crewlet.broker.jetstream.wire.credentials import address_of
from crewlet.broker.settings import StreamSettings, checked
from crewlet.company.node_file import load_node_settings
from crewlet.errors import BrokerRefused, ConfigError
from tests.broker.authority import Authority, needs_openssl
from tests.broker.cluster import free_ports
from tests.broker.jwts import Identity, operator_mode
from tests.broker.real import box, send, shared, until, work
from tests.broker.servers import JETSTREAM, plain_server, time_out_late_probes
from tests.broker.test_wire import INFO, Scripted

PAYLOAD = "max_payload: 8650752"


def settings_of(folder, url, **keys):
    file = folder / "node.yaml"
    stream = {"type": "nats", "url": url, **keys}
    file.write_text(json.dumps({"stream": stream, "node": {"id": "one"}}))
    return load_node_settings(file, {}).stream


def private(path, text):
    path.write_bytes(text.encode())
    path.chmod(0o600)
    return str(path)


async def logs_in(folder, url, **keys):
    connection = NatsConnection(address_of(settings_of(folder, url, **keys), "one"))
    await connection.open(10)
    try:
        assert await connection.barrier(5)
    finally:
        await connection.close()


async def carries_messages(folder, url, **keys):
    broker = await open_broker(settings_of(folder, url, **keys), node_id="one", data_dir=folder)
    try:
        for mailbox in (box(), shared()):
            await broker.ensure(mailbox)
            await send(broker, mailbox, "a")
            assert await work(broker, await broker.attach(mailbox, 1), 1) == ["a"]
        await broker.store.create(LEASES, "seat.dev", b"one")
    finally:
        await broker.stop()


@pytest.mark.real
@pytest.mark.field("L14")
@pytest.mark.field("R26")
def test_a_password_may_be_encoded_literal_or_in_a_file(tmp_path):
    hard, literal = "p@s/s,w#o?r%d:+ é", "100%41"
    users = [{"user": "a@b", "password": hard}, {"user": "old", "password": literal}]
    config = f"{PAYLOAD}\nauthorization {{ users: {json.dumps(users, ensure_ascii=False)} }}"

    async def play():
        async with plain_server(tmp_path, config) as address:
            (url,) = address.servers
            await logs_in(tmp_path, url.replace("//", f"//a%40b:{quote(hard, safe='')}@"))
            await logs_in(tmp_path, url.replace("//", f"//old:{literal}@"))
            file = private(tmp_path / "password", f"{hard}\r\n")
            await logs_in(tmp_path, url, user="a@b", password_file=file)
            with pytest.raises(BrokerRefused, match=r"check those in stream\.url"):
                await logs_in(tmp_path, url.replace("//", "//old:wrong%21@"))
            with pytest.raises(BrokerRefused, match=r"stream\.creds_file"):
                await logs_in(tmp_path, url)

    asyncio.run(play())


@pytest.mark.field("R26")
@pytest.mark.parametrize("head", ["se/", "se,", "se#", "se?", "se[", "12/", "12,", "12#", ","])
def test_a_password_that_breaks_the_url_is_refused_with_the_hint(head):
    with pytest.raises(ConfigError, match="percent-encode") as refusal:
        checked(StreamSettings(type="nats", url=f"nats://a:{head}hidden@127.0.0.1:4222"))
    assert "hidden" not in str(refusal.value)


@pytest.mark.real
@pytest.mark.field("L5")
def test_a_server_that_the_cluster_announced_gets_the_same_credentials(tmp_path):
    ports = free_ports(2)
    routes = ", ".join(f"'nats://127.0.0.1:{port}'" for port in ports)

    def member(at):
        (folder := tmp_path / str(at)).mkdir()
        cluster = f"cluster {{ name: c, listen: '127.0.0.1:{ports[at]}', routes: [{routes}] }}"
        login = "authorization { user: a, password: 'p/w' }"
        return plain_server(folder, f"{PAYLOAD}\n{cluster}\n{login}")

    async def play():
        async with member(0) as other:
            async with member(1) as known:
                connection = NatsConnection(
                    dial.Address((known.servers[0].replace("//", "//a:p%2Fw@"),))
                )
                await connection.open(10)
                await until(lambda: connection._client.discovered_servers)
                assert not any("@" in url.netloc for url in connection._client.servers)
            await until(
                lambda: (
                    connection.connected
                    and connection._client.connected_url.geturl() in other.servers
                )
            )
            await connection.close()

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("L2")
@pytest.mark.parametrize("version", ["2.11.11", "2.12.0", "2.14.0"])
def test_an_old_server_is_refused_before_any_request(version, tmp_path, monkeypatch):
    monkeypatch.setattr("tests.broker.test_wire.INFO", INFO.replace(b"2.15.1", version.encode()))

    async def play():
        script = Scripted()
        async with await asyncio.start_server(script.serve, "127.0.0.1", 0) as server:
            url = f"nats://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            with pytest.raises(BrokerRefused, match=rf"{version}.* 2\.14\.1 or later"):
                await carries_messages(tmp_path, url)
            assert b"PUB" not in script.received
            script.connections[0].close()

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("L1")
def test_a_tls_url_sends_nothing_to_a_server_without_tls(tmp_path):
    async def play():
        config = f"{PAYLOAD}\ntrace: true\nlogfile: server.log"
        async with plain_server(tmp_path, config) as address:
            (url,) = address.servers
            with pytest.raises(BrokerRefused, match="offers none"):
                await logs_in(tmp_path, url.replace("nats://", "tls://a:b@"))
            assert "CONNECT" not in (tmp_path / "server.log").read_text()
            await logs_in(tmp_path, url)
            assert "CONNECT" in (tmp_path / "server.log").read_text()

    asyncio.run(play())


def tls_block(authority, more):
    own = authority.signed("server")
    return f"tls {{ cert_file: '{own.cert}', key_file: '{own.key}', ca_file: '{own.ca}', {more} }}"


@pytest.mark.real
@needs_openssl
@pytest.mark.field("L8")
def test_a_private_authority_and_a_client_certificate(tmp_path):
    ours, theirs = Authority(tmp_path, "ours"), Authority(tmp_path, "theirs")
    good, foreign = ours.signed("node"), theirs.signed("node")

    async def play():
        config = f"{JETSTREAM}\n{tls_block(ours, 'verify: true')}"
        async with plain_server(tmp_path, config) as address:
            url = address.servers[0].replace("nats:", "tls:")
            for keys in ({}, {"tls_ca": foreign.ca}):
                with pytest.raises(BrokerRefused, match=r"not trusted.*stream\.tls_ca"):
                    await logs_in(tmp_path, url, **keys)
            for keys in ({}, {"tls_cert": foreign.cert, "tls_key": foreign.key}):
                with pytest.raises(BrokerRefused, match="requires a client certificate"):
                    await logs_in(tmp_path, url, tls_ca=good.ca, **keys)
            with pytest.raises(ConfigError, match="not the unencrypted key"):
                await logs_in(tmp_path, url, tls_cert=good.cert, tls_key=foreign.key)
            with pytest.raises(BrokerRefused, match="needs a server with handshake_first"):
                await logs_in(tmp_path, url, tls_ca=good.ca, tls_handshake_first=True)
            keys = {"tls_ca": good.ca, "tls_cert": good.cert, "tls_key": good.key}
            await carries_messages(tmp_path, url, **keys)

    asyncio.run(play())


@pytest.mark.real
@needs_openssl
@pytest.mark.field("L8")
def test_a_server_that_starts_with_the_tls_handshake(tmp_path, monkeypatch):
    ours = Authority(tmp_path, "ours")

    async def play():
        config = f"{PAYLOAD}\n{tls_block(ours, 'handshake_first: true')}"
        async with plain_server(tmp_path, config) as address:
            url = address.servers[0].replace("nats:", "tls:")
            await logs_in(tmp_path, url, tls_ca=str(ours.ca), tls_handshake_first=True)
            monkeypatch.setattr(dial, "CONNECT_TIMEOUT_S", 0.3)
            with pytest.raises(Unavailable, match=r"set stream\.tls_handshake_first"):
                await logs_in(tmp_path, url, tls_ca=str(ours.ca))

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("L8")
def test_a_login_with_an_nkey(tmp_path):
    user = Identity()
    config = f"{PAYLOAD}\nauthorization {{ users: [{{ nkey: {user.public} }}] }}"

    async def play():
        async with plain_server(tmp_path, config) as address:
            (url,), file = address.servers, tmp_path / "user.nk"
            await logs_in(tmp_path, url, nkey_file=private(file, f"{user.seed}\n"))
            with pytest.raises(BrokerRefused, match=r"check stream\.nkey_file"):
                await logs_in(tmp_path, url, nkey_file=private(file, Identity().seed))
            with pytest.raises(ConfigError, match="has no JWT"):
                await logs_in(tmp_path, url, creds_file=str(file))
            with pytest.raises(ConfigError, match="has no user seed"):
                await logs_in(tmp_path, url, nkey_file=private(file, user.public))
            file.chmod(0o644)
            with pytest.raises(ConfigError, match="chmod 600"):
                await logs_in(tmp_path, url, nkey_file=str(file))

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("L8")
def test_a_creds_file_for_an_account_with_tiered_limits(tmp_path):
    config, creds = operator_mode(consumer=10, max_ack_pending=50)
    file = private(tmp_path / "user.creds", creds.replace("\n", "\r\n"))

    async def play():
        async with plain_server(tmp_path, f"{JETSTREAM}\n{config}") as address:
            await carries_messages(tmp_path, address.servers[0], creds_file=file)

    asyncio.run(play())


@pytest.mark.real
@pytest.mark.field("L8")
def test_jetstream_behind_a_leaf_is_reached_by_its_domain(tmp_path, monkeypatch):
    (port,), folder = free_ports(1), tmp_path / "leaf"
    folder.mkdir()
    hub = f"{PAYLOAD}\njetstream {{ store_dir: store, domain: hub }}\n"
    hub += f"leafnodes {{ listen: '127.0.0.1:{port}' }}"
    leaf = f"{PAYLOAD}\nleafnodes {{ remotes: [{{ url: 'nats://127.0.0.1:{port}' }}] }}"

    async def play():
        async with plain_server(tmp_path, hub), plain_server(folder, leaf) as address:
            (url,) = address.servers
            await carries_messages(tmp_path, url, domain="hub")
            time_out_late_probes(monkeypatch)
            for keys in ({}, {"domain": "other"}):
                with pytest.raises(BrokerRefused, match=r"stream\.domain"):
                    await carries_messages(tmp_path, url, **keys)

    asyncio.run(play())


@pytest.mark.parametrize(
    ("keys", "said"),
    [
        ({"type": "embedded", "url": "", "domain": "hub"}, "only type nats"),
        ({"user": "a"}, "belong together"),
        ({"tls_key": "k"}, "belong together"),
        ({"nkey_file": "a", "creds_file": "b"}, "both give credentials"),
        ({"url": "nats://a:b@c", "nkey_file": "a"}, "both give credentials"),
        ({"domain": "a.b"}, "one word"),
    ],
)
def test_keys_that_contradict_each_other_are_refused(keys, said):
    with pytest.raises(ConfigError, match=said):
        checked(StreamSettings(**{"type": "nats", "url": "nats://c", **keys}))
