"""Copies of a real server's streams while they change, and their restore into another server."""

import asyncio
import contextlib
import functools
import os
import shutil
from datetime import UTC, datetime

import msgspec
import pytest

from actors.delivery import Mailbox
from actors.ports import Unavailable
from crewlet import topics
from crewlet.broker import open_broker
from crewlet.broker.coordination.store import PAUSES, RUNS, TOKENS, TOOL_LOGINS
from crewlet.broker.jetstream import names
from crewlet.broker.jetstream.backups import restore, snapshots
from crewlet.broker.jetstream.backups.snapshot_file import Chunk
from crewlet.broker.jetstream.wire.api import Api
from crewlet.broker.settings import StreamSettings
from crewlet.broker.snapshots import MANIFEST_FILE, RESTORE_FOLDER, RestoreManifest
from crewlet.errors import BrokerRefused
from crewlet.node.tables import all_tables
from crewlet.storage.statelog.retention.rows import RETENTION
from tests.broker.cluster import Cluster, answered, client_of
from tests.broker.real import started

pytestmark = [pytest.mark.real, pytest.mark.certifies(276)]

INBOX = topics.inbox_of("dev")
SHARED = Mailbox("crewlet.jobs.new", "workers")


def in_loop(test):
    return functools.wraps(test)(lambda **fixtures: asyncio.run(test(**fixtures)))


@contextlib.asynccontextmanager
async def running(data):
    data.mkdir(exist_ok=True)
    settings = StreamSettings(store_dir="stream", sync="interval")
    broker = await open_broker(settings, node_id="a", data_dir=data)
    try:
        yield broker
    finally:
        await broker.stop()


async def stage(broker, data, **more):
    (folder := data / RESTORE_FOLDER).mkdir(parents=True)
    streams = [
        one async for one in broker.snapshot(folder, events=True, tables=all_tables(), **more)
    ]
    plan = RestoreManifest(created=datetime.now(UTC), streams=tuple(streams))
    (folder / MANIFEST_FILE).write_bytes(msgspec.json.encode(plan))


@in_loop
async def test_a_key_that_is_overwritten_during_the_snapshot_is_kept(tmp_path, monkeypatch):
    async with running(tmp_path / "old") as broker:
        for bucket in (RUNS, TOKENS):
            for number in range(40):  # more than the server reads ahead
                await broker.store.put(bucket, f"filler.{number}", os.urandom(200_000))
            await broker.store.put(bucket, "spent", b"0")
        write, spent = snapshots._write, {}

        async def spending(path, frames):
            bucket = {"KV_crewlet_runs": RUNS, "KV_crewlet_ownership": TOKENS}.get(path.stem)
            if bucket and frames and isinstance(frames[0], Chunk) and bucket not in spent:
                for number in range(20):
                    spent[bucket] = await broker.store.put(bucket, "spent", b"%d" % number)
            if bucket is RUNS:
                spent["later"] = await broker.store.put(TOKENS, "later", b"")
            await write(path, frames)

        monkeypatch.setattr(snapshots, "_write", spending)
        await stage(broker, tmp_path / "new")
    async with running(tmp_path / "new") as broker:
        assert (await broker.store.get(RUNS, "spent")).value == b"19"
        kept = await broker.store.get(TOKENS, "spent")
        assert (kept.value, kept.revision) == (b"19", spent[TOKENS])
        assert await broker.store.put(TOKENS, "new", b"") > spent["later"]


@pytest.mark.parametrize("astray", [3, 10_000])
@in_loop
async def test_a_pull_without_a_responder_is_repeated_and_then_named(astray, tmp_path, monkeypatch):
    async with running(tmp_path / "old") as broker:
        await broker.store.put(RUNS, "spent", b"0")
        connection = broker._api.connection
        send = connection.send
        wrong = ["no.responder"] * astray

        def send_astray(subject, *args, **options):
            is_early = wrong and ".MSG.NEXT.KV_crewlet_runs." in subject
            return send(wrong.pop() if is_early else subject, *args, **options)

        monkeypatch.setattr(connection, "send", send_astray)
        monkeypatch.setattr(snapshots, "EARLY_PAUSE_S", 0)
        monkeypatch.setattr(snapshots, "TRIES", 1)
        missing = {}
        await stage(broker, tmp_path / "new", missing=missing)
    if astray == 3:
        assert (wrong, missing) == ([], {})
    else:
        assert missing["KV_crewlet_runs"].startswith("no server answers")


@pytest.mark.certifies(4642)
@in_loop
async def test_a_reader_that_lags_is_asked_again(tmp_path, monkeypatch):
    async with running(tmp_path / "old") as broker:
        await broker.store.put(RUNS, "early", b"")
        api, stream, lags = broker._api, "KV_crewlet_runs", []
        send, catch_up = api.connection.send, snapshots._catch_up

        async def write_and_catch_up(*args):
            await broker.store.put(RUNS, "late", b"kept")
            config = {"name": "empty", "deliver_policy": "new", "ack_policy": "none"}
            request = {"stream_name": stream, "config": config}
            await api.call(f"CONSUMER.CREATE.{stream}.empty", request)
            lags.append(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.empty")
            return await catch_up(*args)

        def send_to_laggard(subject, *args, **options):
            is_lagging = lags and f".MSG.NEXT.{stream}." in subject
            return send(lags.pop() if is_lagging else subject, *args, **options)

        monkeypatch.setattr(snapshots, "_catch_up", write_and_catch_up)
        monkeypatch.setattr(api.connection, "send", send_to_laggard)
        await stage(broker, tmp_path / "new")
    async with running(tmp_path / "new") as broker:
        assert (lags, (await broker.store.get(RUNS, "late")).value) == ([], b"kept")


@in_loop
async def test_a_restore_that_was_cut_off_goes_on_and_has_the_waiting_mail(tmp_path, monkeypatch):
    async with running(tmp_path / "old") as broker:
        for mailbox in (INBOX, SHARED):
            await broker.ensure(mailbox)
            await broker.publish(mailbox.topic, b"waits", message_id="1")
        await broker.store.put(PAUSES, "dev", b"paused")
        for key in ("floor.log", "position.log.n1"):
            await broker.store.put(RETENTION, key, b"{}")
        await stage(broker, tmp_path / "new")
    whole = restore.Restore._restore

    async def cut_off(self, stream, *rest):
        if stream == "KV_crewlet_runs":
            raise asyncio.CancelledError
        await whole(self, stream, *rest)

    with monkeypatch.context() as patch, pytest.raises(asyncio.CancelledError):
        patch.setattr(restore.Restore, "_restore", cut_off)
        async with running(tmp_path / "new"):
            pass
    async with running(tmp_path / "new") as broker:
        for mailbox in (INBOX, SHARED):
            assert [one.body for one in await broker.peek(mailbox, 10)] == [b"waits"]
        assert [one.key for one in await broker.store.list(PAUSES)] == ["dev"]
        assert [one.key for one in await broker.store.list(RETENTION)] == ["floor.log"]
    assert not (tmp_path / "new" / RESTORE_FOLDER).exists()


@in_loop
async def test_a_restore_overwrites_no_broker(tmp_path):
    async with running(tmp_path / "old") as broker:
        await stage(broker, tmp_path / "old")
        await stage(broker, tmp_path / "aside")
        await broker.store.put(PAUSES, "dev", b"after the backup")
    async with running(tmp_path / "old") as broker:
        assert (await broker.store.get(PAUSES, "dev")).value == b"after the backup"
    async with running(tmp_path / "other"):
        pass
    (tmp_path / "aside" / RESTORE_FOLDER).rename(tmp_path / "other" / RESTORE_FOLDER)
    with pytest.raises(BrokerRefused, match="made after the backup"):
        async with running(tmp_path / "other"):
            pass


def restorer(broker, data):
    one = restore.Restore(broker._api, broker._topology, data / RESTORE_FOLDER)
    one.announce()
    return one


@in_loop
async def test_a_broker_that_lacks_only_the_seats_stream_is_not_overwritten(tmp_path):
    async with running(tmp_path / "old") as broker:
        await stage(broker, tmp_path / "new")
        await broker.store.put(RUNS, "dev", b"after the backup")
        await broker._api.call(f"STREAM.DELETE.{names.AGENT}")
        with pytest.raises(BrokerRefused, match="KV_crewlet_runs"):
            await restorer(broker, tmp_path / "new").run()
        assert (await broker.store.get(RUNS, "dev")).value == b"after the backup"


@in_loop
async def test_of_two_restored_nodes_only_one_fills_the_broker(tmp_path, monkeypatch):
    whole, restored = restore.Restore._restore, []

    async def counted(self, stream, *rest):
        restored.append(self)
        await whole(self, stream, *rest)

    monkeypatch.setattr(restore.Restore, "_restore", counted)
    async with running(tmp_path / "old") as broker:
        await stage(broker, tmp_path / "a")
        shutil.copytree(tmp_path / "a", tmp_path / "b")
        for stream in await snapshots.our_streams(broker._api):
            await broker._api.call(f"STREAM.DELETE.{stream}")
        await asyncio.gather(*(restorer(broker, tmp_path / name).run() for name in "ab"))
    assert len(set(restored)) == 1


@in_loop
async def test_a_mailbox_that_the_servers_snapshot_lacks_keeps_its_mail(tmp_path, monkeypatch):
    call = Api.call

    async def without_consumers(api, verb, body=None, *rest, **more):
        if verb.startswith("STREAM.SNAPSHOT."):
            body = {**body, "no_consumers": True}
        return await call(api, verb, body, *rest, **more)

    monkeypatch.setattr(Api, "call", without_consumers)
    monkeypatch.setattr(restore, "CONSUMER_VISIBLE_S", 0)
    async with running(tmp_path / "old") as broker:
        await broker.ensure(SHARED)
        await broker.publish(SHARED.topic, b"waits", message_id="1")
        await stage(broker, tmp_path / "new")
    async with running(tmp_path / "new") as broker:
        assert not await broker.ensure(SHARED)
        assert [one.body for one in await broker.peek(SHARED, 10)] == [b"waits"]


@in_loop
async def test_logins_are_left_out_and_the_rows_beside_them_keep_their_order(tmp_path):
    secrets = [os.urandom(32).hex().encode() for _ in range(2)]
    async with running(tmp_path / "old") as broker:
        for secret in secrets:
            await broker.store.put(TOOL_LOGINS, "tokens.a", secret)
        for key in ("b", "revoked", "a"):
            last = await broker.store.put(TOKENS, key, key.encode())
        await broker.store.delete(TOKENS, "revoked")
        await stage(broker, tmp_path / "new")
    saved = b"".join(path.read_bytes() for path in (tmp_path / "new" / RESTORE_FOLDER).iterdir())
    assert not any(secret in saved for secret in secrets)
    async with running(tmp_path / "new") as broker:
        await stage(broker, tmp_path / "newer")
    for folder in ("new", "newer"):
        async with running(tmp_path / folder) as broker:
            a, b = await broker.store.list(TOKENS)
            assert (a.value, b.value) == (b"a", b"b") and a.revision > b.revision > last
            assert not await broker.store.list(TOOL_LOGINS)


@in_loop
async def test_a_stream_that_cannot_be_copied_is_named_and_the_rest_restored(tmp_path, monkeypatch):
    write = snapshots._write
    missing = {}

    async def damaged(path, frames):
        await write(path, frames)
        if path.stem in (names.AGENT, "KV_crewlet_runs"):
            raise Unavailable("a bad block")

    monkeypatch.setattr(snapshots, "_write", damaged)
    async with running(tmp_path / "old") as broker:
        for bucket in (RUNS, PAUSES):
            await broker.store.put(bucket, "dev", b"kept")
        await stage(broker, tmp_path / "new", missing=missing)
    assert missing == {names.AGENT: "a bad block", "KV_crewlet_runs": "a bad block"}
    assert not any(path.stem in missing for path in (tmp_path / "new" / RESTORE_FOLDER).iterdir())
    async with running(tmp_path / "new") as broker:
        assert (await broker.store.get(PAUSES, "dev")).value == b"kept"
        assert await broker.store.get(RUNS, "dev") is None
        await broker.ensure(INBOX)


@in_loop
async def test_the_member_that_restores_a_cluster_starts(tmp_path):
    async with running(tmp_path / "old") as broker:
        await broker.ensure(INBOX)
        await broker.publish(INBOX.topic, b"waits", message_id="1")
        await stage(broker, tmp_path)
    cluster = Cluster(tmp_path)
    try:
        await cluster.start()
        restoring = client_of(cluster.servers[0], "node-1", staged=tmp_path / RESTORE_FOLDER)
        async with started(restoring) as broker:
            waiting = await answered(lambda: broker.peek(INBOX, 10))
    finally:
        await cluster.stop()
    assert [one.body for one in waiting] == [b"waits"]
