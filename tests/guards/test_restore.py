"""A restore overwrites nothing, and no node starts on half of one, wherever it is cut off.

The server is a double, so that each request can fail in virtual time.
tests/broker/test_snapshots.py restores into a real one.
"""

import asyncio
import base64
import itertools
from datetime import UTC, datetime
from types import SimpleNamespace

import msgspec
import pytest
from structlog.testing import capture_logs

from actors.ports import Unavailable
from crewlet.broker.jetstream.backups import restore, snapshot_file
from crewlet.broker.jetstream.backups.restore import LOCK_SUBJECT, MARKER, OWNERSHIP, PROBE, Restore
from crewlet.broker.jetstream.backups.snapshot_file import Chunk, Head, Late, Reached
from crewlet.broker.jetstream.names import AGENT
from crewlet.broker.jetstream.wire.api import (
    MAILBOX_MISSING,
    STREAM_MISSING,
    WRONG_SEQUENCE,
    ApiError,
)
from crewlet.broker.jetstream.wire.connection import NoResponders
from crewlet.broker.snapshots import MANIFEST_FILE, RestoreManifest, StreamCopy, file_of
from crewlet.errors import BrokerRefused
from tests.guards.virtual import now, virtual

BEFORE, BACKUP, AFTER = (datetime(2026, 1, day, tzinfo=UTC) for day in (1, 2, 3))
JOBS, ROWS = "CREWLET_JOBS", "KV_crewlet_rows"
LARGE = bytes(range(251)) * 100
SAME_ID = {restore.ID_HEADER: "same", "Kind": "row"}


def head(name, retention="limits", **more):
    config = {"name": name, "retention": retention, "num_replicas": 1, "storage": "file"}
    return Head(config, {"last_seq": 2}, **more)


FRAMES = {
    AGENT: [
        head(AGENT, "workqueue", forget=(f"{AGENT}.gone",)),
        *(Chunk(LARGE), Chunk(b"end")),
        *(Late(5, f"{AGENT}.dev", {}, b"late"), Late(6, f"{AGENT}.gone", {}, b"")),
    ],
    JOBS: [head(JOBS, "interest", consumers={"brought": {}, "lacking": {}}), Chunk(b"jobs")],
    OWNERSHIP: [head(OWNERSHIP), Late(4, f"{OWNERSHIP}.dev", {}, b"lease"), Reached(5)],
    ROWS: [
        head(ROWS, by_message=True, forget=(f"{ROWS}.gone",)),
        *(Late(n, f"{ROWS}.{key}", SAME_ID, b"%d" % n) for n, key in enumerate(["a", "b", "gone"])),
        Reached(9),
    ],
}
WHOLE = {
    AGENT: ("workqueue", LARGE + b"end", {3: b"late"}, set()),
    JOBS: ("interest", b"jobs", {}, {"brought", "lacking"}),
    OWNERSHIP: ("limits", b"", {3: b"", 4: b"lease", 5: b""}, set()),
    ROWS: ("limits", b"", {10: b"0", 11: b"1"}, set()),
}


class Killed(BaseException):
    pass


class Stream:
    def __init__(self, config, last=0, created=AFTER):
        self.config, self.last, self.created = config, last, created
        self.snapshot = b""
        self.messages = {}
        self.ids = set()
        self.consumers = set()
        self.changed_at = now()


class Server:
    """Also the API, the connection and the topology. A request first calls `on_request`.

    A new stream or consumer has its leader after `elect_s`, and its replicas after `copy_s`."""

    def __init__(self, elect_s=0, copy_s=0):
        self.connection = self
        self.streams = {}
        self.routes = []
        self.restored = []
        self.elect_s, self.copy_s = elect_s, copy_s
        self.on_request = lambda name: None

    def node(self, folder=None):
        node = Restore(self, self, folder)
        node.announce()
        return node

    def content(self):
        return {
            name: (
                one.config.get("retention"),
                one.snapshot,
                {seq: body for seq, (_, body) in one.messages.items()},
                one.consumers,
            )
            for name, one in self.streams.items()
        }

    def add_subscriber(self, subject, answer):
        self.routes.append(subject)
        return subject

    def drop(self, route):
        self.routes.remove(route)

    def unlimited(self, name, subjects):
        return {"name": name, "num_replicas": 3, "storage": "file"}

    async def ensure(self, config):
        await self._travel("ensure")
        self.streams.setdefault(config["name"], Stream(config))

    async def pages(self, verb, field):
        await self._travel(verb)
        for name in list(self.streams):
            yield name if verb == "STREAM.NAMES" else self._info(self.streams[name])

    async def request(self, subject, piece=b"", *, wait_s):
        if refusal := await self._travel(subject):
            return SimpleNamespace(data=refusal)
        if subject == "upload":
            assert len(piece) <= restore.PIECE_BYTES
            self._upload.snapshot += piece
            if not piece:
                self._add(self._upload)
        elif subject not in self.routes:
            raise NoResponders(subject)
        return SimpleNamespace(data=b"")

    async def ask(self, subject, body, *, headers):
        await self._travel(subject)
        name = {LOCK_SUBJECT: MARKER, PROBE: OWNERSHIP}.get(subject, subject.partition(".")[0])
        if (stream := self.streams.get(name)) is None:
            raise NoResponders(subject)
        assert name == MARKER or self._is_ready(stream)
        assert name != ROWS or "Kind" in headers
        if int(headers.get("Nats-Expected-Last-Sequence", stream.last)) != stream.last:
            raise ApiError(WRONG_SEQUENCE, "wrong last sequence")
        if (id := headers.get(restore.ID_HEADER, object())) not in stream.ids:
            stream.ids.add(id)
            stream.last += 1
            stream.messages[stream.last] = subject, body
        return {"seq": stream.last}

    async def call(self, verb, body=None, wait_s=0):
        await self._travel(verb)
        kind, action, name, *consumer = verb.replace("MSG.", "").split(".")
        if action == "RESTORE":
            assert body["config"]["retention"] != "interest", "it would drop its messages"
            self._upload = Stream(body["config"], body["state"]["last_seq"])
            return {"deliver_subject": "upload"}
        if (kind, action) == ("STREAM", "CREATE"):
            return self._add(Stream(body, body["first_seq"] - 1))
        if (stream := self.streams.get(name)) is None:
            raise ApiError(STREAM_MISSING, "stream not found")
        if action == "DELETE":
            del self.streams[name]
        elif action == "GET":
            return {"message": {"data": base64.b64encode(stream.messages[body["seq"]][1])}}
        elif action == "PURGE":
            stream.messages = {n: m for n, m in stream.messages.items() if m[0] != body["filter"]}
        elif action == "UPDATE":
            assert self._is_ready(stream) and stream.consumers == WHOLE[name][3]
            stream.config = body
        elif action == "CREATE":
            assert self._is_ready(stream) and stream.consumers.isdisjoint(consumer)
            stream.consumers.update(consumer)
            stream.changed_at = now()
        elif not stream.consumers.issuperset(consumer):
            raise ApiError(MAILBOX_MISSING, "consumer not found")
        return self._info(stream)

    def _add(self, stream):
        assert stream.config["num_replicas"] == 3
        if (name := stream.config["name"]) in self.streams:
            raise ApiError(0, "stream name already in use")
        stream.consumers = {"brought"} & WHOLE[name][3]
        self.streams[name] = stream
        self.restored.append(name)

    def _is_ready(self, stream):
        return now() >= stream.changed_at + self.copy_s

    def _info(self, stream):
        state = {"messages": len(stream.messages), "last_seq": stream.last}
        info = {"config": stream.config, "created": stream.created.isoformat(), "state": state}
        if self.elect_s:
            elected = {"leader": "a", "replicas": [{"current": self._is_ready(stream)}]}
            info["cluster"] = elected if now() >= stream.changed_at + self.elect_s else {}
        return info

    async def _travel(self, name):
        await asyncio.sleep(0.01)
        return self.on_request(name)


@pytest.fixture
def staged(tmp_path, monkeypatch):
    """Returns a new folder with the backup."""
    monkeypatch.setattr(restore, "time", SimpleNamespace(monotonic=now))
    monkeypatch.setattr(restore, "POLL_S", 1)
    numbers = itertools.count()

    def stage():
        (folder := tmp_path / str(next(numbers))).mkdir()
        for name, frames in FRAMES.items():
            snapshot_file.append(file_of(folder, name), frames)
        facts = {"at": BACKUP, "messages": 1, "bytes": len(LARGE), "sha256": ""}
        copies = tuple(StreamCopy(stream=name, **facts) for name in FRAMES)
        plan = RestoreManifest(created=BACKUP, streams=copies, logs=("ours",))
        (folder / MANIFEST_FILE).write_bytes(msgspec.json.encode(plan))
        return folder

    return stage


def failing(error, *, named="", after=0, times=1):
    seen = itertools.count()

    def on_request(name):
        if name.startswith(named) and after <= next(seen) < after + times:
            if isinstance(error, bytes):
                return error
            raise error
        return None

    return on_request


@pytest.mark.parametrize("delays", [(0, 0), (5, 60)], ids=["one server", "slow cluster"])
@virtual
async def test_the_other_nodes_start_only_when_the_whole_backup_is_there(staged, delays):
    server = Server(*delays)
    node = server.node(folder := staged())
    await node.wait_for_another()
    other = asyncio.create_task(server.node().wait_for_another())
    with capture_logs() as said:
        await asyncio.sleep(12)
    assert [one["event"] for one in said] == ["broker_waits_for_restore"] * 2
    restoring = asyncio.create_task(node.run())
    await other
    assert (server.content(), server.restored[-1]) == (WHOLE, AGENT)
    await restoring
    await node.run()
    assert (folder.exists(), server.routes) == (False, [])


@virtual
async def test_a_restore_that_is_killed_before_any_request_is_made_whole_by_the_next(staged):
    for requests in itertools.count():
        server = Server()
        server.on_request = failing(Killed(), after=requests)
        try:
            await server.node(folder := staged()).run()
            break
        except Killed:
            server.routes.clear()
        if server.streams:
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(server.node().wait_for_another(), 2)
        server.restored.clear()
        with capture_logs() as said:
            await server.node(folder).run()
        assert server.content() == WHOLE, requests
        assert "broker_restore_repeated" not in str(said)
    assert requests > 40


@pytest.mark.parametrize("late_s", [0, 0.015, 0.025, 0.045, 0.2, 3])
@pytest.mark.parametrize("is_slow", [False, True])
@virtual
async def test_of_two_nodes_with_a_backup_only_one_restores(staged, late_s, is_slow):
    server = Server()
    server.on_request = failing(Unavailable(), named=restore.QUESTION, times=99 * is_slow)
    first = asyncio.create_task(server.node(staged()).run())
    await asyncio.sleep(late_s)
    await server.node(staged()).run()
    assert (server.content(), len(server.restored)) == (WHOLE, len(WHOLE))
    await first


@pytest.mark.parametrize(
    ("name", "created", "log", "messages", "result"),
    [
        (AGENT, BEFORE, "other", 1, "kept"),
        (AGENT, BACKUP, "other", 0, "kept"),
        (AGENT, AFTER, "ours", 1, "kept"),
        (AGENT, AFTER, "other", 0, "made after the backup"),
        (ROWS, BEFORE, "", 1, f"data in {ROWS}"),
        (ROWS, AFTER, "", 0, "restored"),
        ("OF_ANOTHER_PROGRAM", AFTER, "", 1, "restored"),
    ],
)
@virtual
async def test_a_restore_overwrites_no_data(staged, name, created, log, messages, result):
    server = Server()
    config = {"name": name, "metadata": {restore.IDENTITY_KEY: log}}
    server.streams[name] = Stream(config, created=created)
    server.streams[name].messages = dict.fromkeys(range(messages), ("a", b"new"))
    before = server.content()
    node = server.node(folder := staged())
    if result in ("kept", "restored"):
        await node.run()
    else:
        with pytest.raises(BrokerRefused, match=result):
            await node.run()
        assert (folder / MANIFEST_FILE).exists()
    assert server.content() == (before | WHOLE if result == "restored" else before)


@pytest.mark.parametrize(
    ("error", "named", "times", "raised"),
    [
        (Unavailable(), f"{AGENT}.dev", restore.TRIES - 1, None),
        (Unavailable(), f"{AGENT}.dev", restore.TRIES, BrokerRefused),
        (b'{"error": {"description": "stalled"}}', "upload", 1, None),
        (Unavailable(), f"STREAM.INFO.{JOBS}", 999, BrokerRefused),
        (NoResponders(), LOCK_SUBJECT, 1, None),
        (ApiError(1, "denied"), LOCK_SUBJECT, 1, ApiError),
        (ApiError(1, "denied"), f"STREAM.INFO.{AGENT}", 1, ApiError),
    ],
)
@virtual
async def test_a_failing_server_does_not_cost_the_backup(staged, error, named, times, raised):
    server = Server()
    server.on_request = failing(error, named=named, times=times)
    node = server.node(staged())
    if raised:
        with pytest.raises(raised):
            await node.run()
        server.on_request = lambda name: None
    await node.run()
    assert server.content() == WHOLE


@pytest.mark.parametrize("has_data", [False, True])
@virtual
async def test_a_node_without_a_backup_starts_at_once(staged, tmp_path, has_data):
    server = Server()
    if has_data:
        server.streams[AGENT] = Stream({"name": AGENT})
        server.node(staged())
    node = server.node(tmp_path)
    await node.run()
    await asyncio.wait_for(node.wait_for_another(), 1)
    assert server.restored == [] and tmp_path.exists()
