"""A byte of each stored file is flipped in turn, in the data folder of a real node."""

import asyncio
import os
import shutil
import signal
from contextlib import asynccontextmanager, suppress

import pytest
from structlog.testing import capture_logs

from actors.admin import Refused
from crewlet import Node
from crewlet.broker.server import embedded, store_check
from crewlet.broker.server.blocks import Block
from crewlet.broker.server.store_check import DROP_VARIABLE, REPORT, SUMS, StoreCheck, damage_in
from crewlet.company import parse_company
from crewlet.errors import BrokerRefused
from crewlet.storage import sqlite
from tests.node.operated import Operated

pytestmark = pytest.mark.real

COMPANY = "{name: T, project: ENG, roles: [{name: dev}, {name: ops}]}"
STEPS = "KV_crewlet_ownership"


@asynccontextmanager
async def running(data, calls):
    async def turn(turn):
        if turn.text == "refund":
            await turn.step("pay", lambda key: calls.append("pay") or "paid in full")
            return await turn.wait("manager", timeout_s=3600)
        return "done"

    node = Node(parse_company(COMPANY), turn=turn, data=data, web=False, admin=False)
    async with asyncio.timeout(60), node:
        operated = Operated(node)
        await operated.dispatcher.start()
        try:
            yield operated
        finally:
            await operated.dispatcher.stop()


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    """A data folder with a finished task, one that waits after a step, and one that is queued."""
    data = tmp_path_factory.mktemp("stopped") / "data"

    async def fill():
        async with running(data, []) as one:
            await one.node.send("dev", "refund", id="refund")
            await one.node.request("dev", "hello", id="hello")
            await one.ask("seat.pause", handle="ops")
            await one.node.send("ops", "still queued", id="queued")

    asyncio.run(fill())
    return data


@pytest.fixture
def data(stopped, tmp_path):
    return shutil.copytree(stopped, tmp_path / "data")


def files_of(data, pattern="**/*"):
    found = sorted(data.glob(f"stream/jetstream/*/streams/*/{pattern}"))
    return [path for path in found if path.is_file() and path.stat().st_size]


def block_of(data, stream):
    (path,) = data.glob(f"stream/jetstream/*/streams/{stream}/msgs/*.blk")
    return path


def flip(path, offset, mask=1):
    data = bytearray(path.read_bytes())
    data[offset] ^= mask
    path.write_bytes(data)


def records_of(path):
    block = Block(f"{path.parent.parent.name}-{path.stem}", path.read_bytes())
    start = 0
    while start < len(block.data):
        yield start, (start := block.end_of(start))


def finish(data):
    """Start the node and let its tasks end. Return the alarm of the damage, and the steps run."""
    calls = []

    async def main():
        async with running(data, calls) as one:
            await one.node.signal("dev", "refund", "manager", "yes")
            assert await one.node.answer("dev", "refund") == "yes"
            await one.ask("seat.resume", handle="ops")
            assert await one.node.request("ops", "new") == "done"
            alarms = [row for row in await one.ask("alarms") if row["code"] == "storage_damaged"]
            return alarms, (await one.node.status("ops", "queued")).state

    return *asyncio.run(main()), calls


@pytest.mark.quick
@pytest.mark.certifies(3982)
def test_a_node_starts_with_a_wrong_byte_in_each_file_and_repeats_no_step(data):
    files = files_of(data)
    for path in files:
        flip(path, path.stat().st_size // 2, 0xFF)
    (alarm,), queued, calls = finish(data)
    assert (queued, calls) == ("done", [])
    assert alarm["count"] == min(len(files), store_check.MAX_REPORTED)
    assert alarm["fix"].endswith(f"delete {data / 'stream' / REPORT}")


@pytest.mark.certifies(3982)
def test_one_wrong_byte_is_repaired_in_each_part_of_a_record(data):
    store = data / "stream"
    sums = (store / SUMS).read_bytes()
    for path in files_of(data, "msgs/*.blk"):
        whole = path.read_bytes()
        records = list(records_of(path))
        for start, end in (records[0], records[-1]):
            headers = min(end - 1, start + 22 + whole[start + 20])
            for offset in (start, start + 3, start + 4, start + 20, start + 23, headers, end - 1):
                (store / SUMS).write_bytes(sums)
                (store / REPORT).unlink(missing_ok=True)
                flip(path, offset, 1 << offset % 8)
                StoreCheck(store).check()
                assert path.read_bytes() == whole, (path, offset - start)
                (line,) = damage_in(store).lines
                assert line.startswith(f"{path.parent.parent.name}: the record ")


@pytest.mark.certifies(3983)
def test_damage_that_no_checksum_covers_is_named_in_each_stream(data):
    """So it is for what was written just before a kill."""
    store = data / "stream"
    for path in files_of(data, "msgs/*.blk"):
        stream, whole = path.parent.parent.name, path.read_bytes()
        start, end = list(records_of(path))[-1]
        for offset in (start + 1, end - 9):
            (store / SUMS).unlink(missing_ok=True)
            path.with_name("index.db").unlink(missing_ok=True)
            flip(path, offset, 0x40)
            damaged = path.read_bytes()
            if stream in ("CREWLET_AGENT", "CREWLET_EVENTS"):
                StoreCheck(store).check()
                assert path.read_bytes() == whole[:start]
                assert damage_in(store).lines[-1].startswith(stream)
            else:
                with pytest.raises(BrokerRefused, match=f"stream {stream} is damaged.*restore"):
                    StoreCheck(store).check()
                assert path.read_bytes() == damaged
            path.write_bytes(whole)


@pytest.mark.certifies(3983)
def test_a_waiting_message_that_is_lost_is_named(data):
    path = block_of(data, "CREWLET_AGENT")
    at = path.read_bytes().index(b"still queued")
    flip(path, at)
    flip(path, at + 1)
    (alarm,), queued, calls = finish(data)
    assert (queued, calls) == ("waiting", [])
    assert "crewlet.agent.ops.inbox was damaged, and is lost" in alarm["text"]

    async def follow_the_advice():
        async with running(data, []) as one:
            assert (await one.node.cancel("ops", "queued")).state == "failed"
            (data / "stream" / REPORT).unlink()
            assert "storage_damaged" not in [row["code"] for row in await one.ask("alarms")]

    asyncio.run(follow_the_advice())


@pytest.mark.certifies(3982)
def test_a_step_of_a_server_that_was_killed_is_repaired_at_its_restart(tmp_path, monkeypatch):
    monkeypatch.setattr(embedded, "NOTE_EVERY_S", 0.05)
    store, calls = tmp_path / "stream", []

    async def main():
        async with running(tmp_path, calls) as one:
            await one.node.send("dev", "refund", id="refund")
            await one.node.request("dev", "hello", id="hello")
            path = block_of(tmp_path, STEPS)
            name, size = str(path.relative_to(store)), path.stat().st_size
            noted = StoreCheck(store)._load
            while name not in noted() or noted()[name].size < size:
                await asyncio.sleep(0.05)
            pid = one.node.broker.server_pid
            os.kill(pid, signal.SIGSTOP)
            flip(path, path.read_bytes().index(b"paid in full"))
            os.kill(pid, signal.SIGKILL)
            while damage_in(store) is None or one.node.broker.trouble():
                await asyncio.sleep(0.05)

    asyncio.run(main())
    (line,) = damage_in(store).lines
    assert "steps" in line and "repaired" in line

    async def again():
        async with running(tmp_path, calls) as one:
            await one.node.signal("dev", "refund", "manager", "yes")
            assert await one.node.answer("dev", "refund") == "yes"

    asyncio.run(again())
    assert calls == ["pay"]


@pytest.mark.certifies(3983)
def test_a_step_whose_key_cannot_be_repaired_stops_each_start(data):
    path = block_of(data, STEPS)
    whole = path.read_bytes()
    start = max(one for one, _ in records_of(path) if one < whole.index(b"paid in full"))
    at = whole.index(b".steps.", start) + len(b".steps.")
    flip(path, at)
    flip(path, at + 1)
    for _ in range(2):
        with pytest.raises(BrokerRefused, match=rf"{STEPS} is damaged: .*{DROP_VARIABLE}=1"):
            finish(data)


@pytest.mark.certifies(3983)
def test_dropping_a_damaged_row_keeps_all_rows_after_it(data, monkeypatch):
    path = block_of(data, STEPS)
    (first, end), *_ = records_of(path)
    rest = path.read_bytes()[end:]
    flip(path, first, 0x10)
    flip(path, end - 1)
    monkeypatch.setenv(DROP_VARIABLE, "1")
    with pytest.raises(BrokerRefused, match="empty data folder while the others run"):
        StoreCheck(data / "stream", is_member=True).check()
    StoreCheck(data / "stream").check()
    assert path.read_bytes() == rest
    (alarm,), queued, calls = finish(data)
    assert (queued, calls, alarm["count"]) == ("done", [], 1)


def test_settings_that_cannot_be_repaired_stop_the_start(data):
    path = block_of(data, STEPS).parent.with_name("meta.inf")
    flip(path, 10)
    flip(path, 20)
    with pytest.raises(BrokerRefused, match=f"{STEPS} is damaged: the file with its settings"):
        StoreCheck(data / "stream").check()


@pytest.mark.parametrize("cut", ["short", "head", "zeros", "unnoted"])
def test_a_write_that_a_crash_has_cut_is_no_damage(data, cut):
    path = block_of(data, STEPS)
    whole = path.read_bytes()
    start, end = max(records_of(path), key=lambda record: record[1] - record[0])
    tails = {"short": whole[start : end - 9], "head": whole[start : start + 5], "zeros": bytes(99)}
    path.write_bytes(whole + tails.get(cut, b""))
    if cut == "unnoted":
        flip(data / "stream" / SUMS, 20)
    StoreCheck(data / "stream").check()
    assert damage_in(data / "stream") is None


def test_a_byte_that_changes_under_a_running_server_is_not_noted_as_right(data):
    path = block_of(data, STEPS)
    whole = path.read_bytes()
    check = StoreCheck(data / "stream")
    check.check()
    check.note()
    flip(path, whole.index(b"paid in full"))
    check.note(is_stopped=True)
    StoreCheck(data / "stream").check()
    assert path.read_bytes() == whole


@pytest.mark.long
@pytest.mark.parametrize("share", [0.0, 0.3, 0.99])
def test_a_wrong_byte_in_the_nodes_other_files_repeats_no_step(data, share):
    others = [path for path in data.rglob("*") if path.is_file() and "jetstream" not in path.parts]
    for path in others:
        if size := path.stat().st_size:
            flip(path, int(size * share), 0xFF)
    assert finish(data) == ([], "done", [])


@pytest.mark.certifies(4102)
def test_a_check_that_is_out_of_time_reads_only_the_blocks_that_have_changed(data, monkeypatch):
    path = block_of(data, STEPS)
    whole = path.read_bytes()
    StoreCheck(data / "stream").check()
    flip(path, whole.index(b"paid in full"))
    read = []
    check_block = StoreCheck._check_block
    monkeypatch.setattr(store_check, "READ_LIMIT_S", 0.0)
    monkeypatch.setattr(StoreCheck, "_check_block", lambda *a: read.append(a[1]) or check_block(*a))
    StoreCheck(data / "stream").check()
    assert (read, path.read_bytes()) == ([path], whole)


@pytest.mark.quick
@pytest.mark.skipif(not sqlite.HAS_CHECKSUMS, reason="this build of apsw has no checksums")
@pytest.mark.certifies(4101)
def test_a_wrong_byte_in_a_value_of_a_sqlite_file_is_named_and_never_served(tmp_path):
    async def fill():
        async with running(tmp_path, []) as one:
            await one.ask("state.write", verb="work.new", args={"title": "Pay 100 euros"})
            await one.node.request("dev", "Pay 100 euros", conversation="ada")

    async def read():
        async with running(tmp_path, []) as one:
            while "100 euros" not in (shown := await texts(one)):
                assert "900 euros" not in shown
            assert "900 euros" not in str(await one.ask("history.details", limit=100))
            return await one.node.erase("dev", "ada")

    async def texts(one):
        with suppress(Refused):  # while the copy is built again
            return str(await one.ask("state.read", verb="work.show", args={"key": "ENG-1"}))
        await asyncio.sleep(0.05)
        return ""

    asyncio.run(fill())
    damaged = [path for path in tmp_path.glob("*/**/*.db") if b"100 euros" in path.read_bytes()]
    assert {path.relative_to(tmp_path).parts[0] for path in damaged} == {"record", "state"}
    for path in damaged:
        path.write_bytes(path.read_bytes().replace(b"100 euros", b"900 euros"))
    with capture_logs() as logged:
        result = asyncio.run(read())
    assert {"record_broken", "state_log_file_corrupt"} <= {line["event"] for line in logged}
    assert result.state == "partial" and ".db.broken" in str(result.kept)
