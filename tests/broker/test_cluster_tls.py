"""Members and leaves that authenticate with certificates of one authority."""

import asyncio
from pathlib import Path

import pytest
import structlog

from actors.ports import Unavailable
from crewlet.broker import factory as opening
from crewlet.broker.server.log_monitor import REPORT_EVERY_S, LogTail, PeerRefusals, refusals
from crewlet.broker.settings import KEY, ClusterSettings, LeafSettings, leaf_link, membership
from crewlet.errors import ConfigError, NodeRefused
from tests.broker.authority import Authority, needs_openssl
from tests.broker.cluster import SECRET, Cluster, answered, client_of
from tests.broker.leaves import LEAF_SECRET, Hub
from tests.broker.real import bodies, box, send, until

pytestmark = pytest.mark.certifies(9, 10)

LINES = """\
[1] 2026/11/30 22:39:52.1 [INF] 127.0.0.1:51807 - rid:55 - Router connection closed: TLS Failure
[1] 2026/11/30 22:39:52.2 [ERR] 10.0.0.3:42100 - rid:54 - TLS route handshake error: bad certificate
[1] 2026/11/30 22:39:52.3 [ERR] 10.0.0.3:42108 - rid:57 - TLS route handshake error: bad certificate
[1] 2026/11/30 22:39:52.4 [ERR] 10.0.0.9:33000 - lid:58 - authentication error - User "x"
[1] 2026/11/30 22:39:52.5 [ERR] 10.0.0.4:33000 - rid:59 - Remote server has a duplicate name: "n1"
"""


@pytest.mark.real
@needs_openssl
def test_only_members_of_one_authority_form_a_cluster(tmp_path: Path) -> None:
    """The third member has a certificate of another authority. Both sides log the refusal, and the
    member joins once it has a valid certificate."""

    async def play() -> None:
        ours, other = Authority(tmp_path, "ours"), Authority(tmp_path, "other")
        strangers = {"node-3"}
        cluster = Cluster(
            tmp_path, lambda name: (other if name in strangers else ours).signed(name)
        )
        with structlog.testing.capture_logs() as logs:
            await cluster.start()
            try:
                with pytest.raises(Unavailable):
                    await client_of(cluster.servers[2], "node-3", patience_s=0.1).start()

                def reasons() -> set[str]:
                    return {one["reason"] for one in logs if one["event"] == "broker_peer_trouble"}

                await until(lambda: any("unknown authority" in one for one in reasons()))
                await until(lambda: any("bad certificate" in one for one in reasons()))
                await cluster.servers[2].stop()
                strangers.clear()
                cluster.servers[2] = cluster.server("node-3", 2)
                await cluster.servers[2].start()
                client = cluster.client(2)
                await client.start()
                await answered(lambda: client.ensure(box("tls")))
                await client.stop()
            finally:
                await cluster.stop()

    asyncio.run(asyncio.wait_for(play(), 90))


@pytest.mark.real
@needs_openssl
def test_a_duplicate_name_is_found_over_tls(tmp_path: Path) -> None:
    async def play() -> None:
        cluster = Cluster(tmp_path, Authority(tmp_path, "ours").signed)
        cluster.folder = tmp_path / "copy"
        cluster.servers[1] = cluster.server("node-1", 1)
        try:
            await cluster.servers[0].start()
            with pytest.raises(NodeRefused, match="already called 'node-1'"):
                await cluster.servers[1].start()
        finally:
            await cluster.stop()

    asyncio.run(play())


@pytest.mark.real
@needs_openssl
def test_a_leaf_connects_only_to_members_of_its_authority(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A leaf with another authority, or with none, does not connect."""

    async def play() -> None:
        ours, other = Authority(tmp_path, "ours"), Authority(tmp_path, "other")
        hub = Hub(tmp_path, tls=ours.signed("node-1"))
        await hub.server.start()
        try:
            leaf = await hub.leaf("edge", ca=str(ours.ca))
            try:
                await leaf.ensure(box("tls"))
                await send(leaf, box("tls"), "a")
                attachment = await leaf.attach(box("tls"), 1)
                assert bodies(list(await leaf.fetch(attachment, 5, 10.0))) == ["a"]
            finally:
                await leaf.stop()
            monkeypatch.setattr(opening, "CLUSTER_WAIT_S", 3.0)
            with pytest.raises(Unavailable, match="unknown authority"):
                await hub.leaf("wrong", ca=str(other.ca))
            with pytest.raises(Unavailable, match="no connection to a member"):
                await hub.leaf("plain")
        finally:
            await hub.server.stop()

    asyncio.run(asyncio.wait_for(play(), 90))


@pytest.mark.real
@needs_openssl
def test_a_leaf_with_tls_sends_nothing_in_plain_text(tmp_path: Path) -> None:
    """A server that answers in plain text receives only the start of a TLS handshake."""
    received: list[bytes] = []

    async def listen(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b'INFO {"server_id":"x","version":"2.15.1","headers":true}\r\n')
        received.append(await reader.read(65536))
        writer.close()

    async def play() -> None:
        ca = str(Authority(tmp_path, "ours").ca)
        async with await asyncio.start_server(listen, "127.0.0.1", 0) as server:
            port = server.sockets[0].getsockname()[1]
            connecting = asyncio.create_task(Hub(tmp_path).leaf("edge", port=port, ca=ca))
            await until(lambda: any(received))
            assert connecting.cancel(), "the leaf connected"
            await asyncio.wait({connecting})
        assert {data[:1] for data in received if data} == {b"\x16"}, "no handshake"

    asyncio.run(asyncio.wait_for(play(), 60))


@pytest.mark.real
@needs_openssl
def test_a_key_that_others_may_read_is_refused(tmp_path: Path) -> None:
    tls = Authority(tmp_path, "ours").signed("node-1")
    settings = ClusterSettings(peers=("a:1",), secret=SECRET, tls=tls)
    assert membership(settings, "node-1").files()[KEY] == Path(tls.key)
    Path(tls.key).chmod(0o644)
    with pytest.raises(ConfigError, match=r"stream\.cluster\.tls\.key .*chmod 600"):
        membership(settings, "node-1")


def test_an_invalid_certificate_file_is_refused_by_its_setting(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text("not one")
    for ca, words in ((tmp_path / "ca.pem", "not a PEM file"), (tmp_path / "no", "cannot be read")):
        leaf = LeafSettings(urls=("a:1",), secret=LEAF_SECRET, ca=str(ca))
        with pytest.raises(ConfigError, match=rf"stream\.leaf\.ca .*{words}"):
            leaf_link(leaf, "edge")


def test_a_refused_peer_is_logged_once_a_minute(tmp_path: Path) -> None:
    reasons = [
        ("10.0.0.3", "TLS route handshake error: bad certificate"),
        ("10.0.0.9", 'authentication error - User "x"'),
        ("10.0.0.4", 'Remote server has a duplicate name: "n1"'),
    ]
    assert refusals(LINES) == reasons
    log = tmp_path / "log"
    trouble = PeerRefusals(LogTail(log))
    for now, expected in ((0.0, reasons), (1.0, []), (REPORT_EVERY_S + 1, reasons)):
        with log.open("a") as file:
            file.write(LINES)
        assert trouble.look(now) == expected
    assert trouble.look(10 * REPORT_EVERY_S) == []
