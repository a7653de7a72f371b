"""The commands on a real node, and a node that is killed while a turn publishes its folder."""

import asyncio
import io
import json
import signal
import subprocess
from datetime import UTC, datetime
from random import Random

import pytest

from crewlet.broker.jetstream.client import JetStreamBroker
from crewlet.broker.jetstream.wire.dial import Address
from crewlet.cli.app import run
from crewlet.features.artifacts.files.domain import ARTIFACTS
from crewlet.storage.statelog.broker_time import moment
from crewlet.storage.statelog.operation_id import new_op_id
from tests.end_to_end.commands import crewlet, nats_server, node_file
from tests.end_to_end.harness import Company, until
from tests.features.artifacts.test_collector import Shelf
from tests.web.dashboard import site

pytestmark = [pytest.mark.long, pytest.mark.certifies(235)]

COMPANY = """
name: Company T
artifacts: true
handler: {python: "builder:handle"}
roles:
  - {name: Dev, workspace: {repo: "REPO"}}
"""

HANDLER = """
from crewlet import Rejected

def handle(turn):
    folder = turn.workspace / "site"
    folder.mkdir(exist_ok=True)
    (folder / "index.html").write_text("built")
    (folder / "link").unlink(missing_ok=True)
    turn.artifacts_blocking.publish("Site", folder="site", key="site")
    (folder / "link").symlink_to("index.html")
    try:
        turn.artifacts_blocking.publish("Linked", folder="site")
    except Rejected as error:
        turn.data_blocking.write("said", [{"append": {"why": str(error)}}], {"why": "text"})
"""


def repository(folder):
    git = ["git", "-C", folder, "-c", "user.name=t", "-c", "user.email=t@example.com"]
    folder.mkdir()
    subprocess.run([*git, "init", "-q", "-b", "main"], check=True)
    subprocess.run([*git, "commit", "-q", "--allow-empty", "-m", "first"], check=True)
    return folder


async def blobs_before_and_after_a_day(url):
    """Run the collector on the server's blobs, with a copy of its log whose time can advance."""
    broker, shelf = JetStreamBroker(Address((url,))), Shelf()
    await broker.start()
    try:
        shelf.blobs = broker.blobs
        for seq in range(1, (await broker.logs.state(ARTIFACTS.stream)).last + 1):
            entry = await broker.logs.at(ARTIFACTS.stream, seq)
            shelf.tester.now = moment(entry.at_us)
            shelf.tester.append_bytes(entry.subject, entry.body)
        counts = []
        for hours in (0, 25):
            await shelf.after(hours)
            counts.append(len(await broker.blobs.ids()))
        return counts
    finally:
        await broker.stop()


@pytest.mark.parametrize(
    ("step", "blobs"), [("after_artifact_bytes", [2, 1]), ("after_artifact_staged", [1, 1])]
)
def test_a_turn_that_is_killed_between_bytes_and_record_leaves_one_version(step, blobs, tmp_path):
    text = COMPANY.replace("REPO", str(repository(tmp_path / "repo")))
    with nats_server(tmp_path / "server") as url:

        def start(name, failpoint=""):
            (tmp_path / name).mkdir()
            (tmp_path / name / "builder.py").write_text(HANDLER)
            company = Company(tmp_path / name, text)
            settings = (
                f"stream: {{type: nats, url: '{url}'}}\nnode: {{id: {name}}}\n"
                "lease: {ttl_s: 4, renew_s: 0.8, margin_s: 0.6}\n"
            )
            env = {"CREWLET_TEST_BUILD": "1", "CREWLET_FAILPOINT": failpoint}
            return company.start(*node_file(company, settings), env=env)

        first = start("n1", f"{step}:1=kill")
        try:
            crewlet(first.company.data, "send", "dev", "go")
            assert first.process.wait(60) == -signal.SIGKILL
        finally:
            first.kill()
        second = start("n2")
        try:

            def rows(*words):
                return json.loads(crewlet(second.company.data, *words, "-o", "json").stdout or "[]")

            (said,) = until(lambda: rows("data", "get", "said"), 90)
            assert "link is a symbolic link" in said["values"]["why"]
            assert [(one["key"], one["version"]) for one in rows("artifact", "ls")] == [("site", 1)]
            assert asyncio.run(blobs_before_and_after_a_day(url)) == blobs
            assert crewlet(second.company.data, "artifact", "get", "site").stdout == "built"
        finally:
            second.end()


@pytest.mark.timeout(300)
def test_the_commands_move_a_large_file_and_a_sheet_both_ways(tmp_path):
    large = Random(0).randbytes(16 * 2**20)
    (tmp_path / "in/sub").mkdir(parents=True)
    (tmp_path / "in/sub/large.bin").write_bytes(large)
    (tmp_path / "in/index.html").write_text("<p>é")
    lines = (f"{n:05};{n},5;=Müller {n}\r\n" for n in range(1200))
    (tmp_path / "a.csv").write_text("zip;price;name\r\n" + "".join(lines), "cp1252", newline="")
    with site.running(f"{site.QUIET}artifacts: true\n") as node:
        node.cli("artifact", "publish", str(tmp_path / "in"), "--key", "k")
        node.cli("artifact", "get", "k", "--to", str(tmp_path / "out"))
        assert (tmp_path / "out/sub/large.bin").read_bytes() == large
        assert node.text("artifact", "get", "k") == "<p>é"
        assert "/s/" in node.text("artifact", "share", "k")
        node.cli("artifact", "trash", "k")
        node.cli("artifact", "purge", "k", "--yes")
        assert node.cli("artifact", "ls", "--trashed") == []
        op_id = new_op_id(datetime.now(UTC), Random(0))
        for _ in range(2):
            node.cli(
                "data",
                "import",
                "a",
                str(tmp_path / "a.csv"),
                "--encoding=cp1252",
                "--op-id",
                op_id,
            )
        rows = node.cli("data", "get", "a")
        assert len(rows) == 1200
        assert rows[7]["values"] == {"zip": "00007", "price": 7.5, "name": "=Müller 7"}
        for store, name in (("b", "b.csv"), ("c", "c.jsonl")):
            node.text("data", "export", "a", str(tmp_path / name))
            node.cli("data", "import", store, str(tmp_path / name))
            assert node.cli("data", "get", store) == rows


@pytest.mark.certifies(3403)
def test_an_import_in_a_terminal_asks_before_it_overwrites(tmp_path, monkeypatch, capsys):
    def imported(rows, answer=""):
        (tmp_path / "a.csv").write_text(f"id,note\n{rows}\n")
        terminal = io.StringIO(answer)
        terminal.isatty = lambda: True
        monkeypatch.setattr("sys.stdin", terminal)
        code = run(["data", "import", "a", str(tmp_path / "a.csv"), "--data", str(node.data)])
        return code, [row["values"].get("note") for row in node.cli("data", "get", "a")]

    with site.running(f"{site.QUIET}artifacts: true\n") as node:
        assert imported("1,old\n2,") == (0, ["old", None])
        assert imported("1,old\n2,filled") == (0, ["old", "filled"])
        assert imported("1,new", "n\n") == (3, ["old", "filled"])
        assert "this overwrites 1 row of a" in capsys.readouterr().err
        assert imported("1,new", "y\n") == (0, ["new", "filled"])


@pytest.mark.certifies(4154)
@pytest.mark.parametrize(
    ("added", "answers", "code", "notes"),
    [
        ("3", [True, False], 3, ["old", "theirs"]),
        ("3", [True, True], 0, ["new", "new", "appended"]),
        ("9", [True], 0, ["new", "theirs", "new", "appended"]),
    ],
)
def test_an_import_asks_again_if_it_would_overwrite_a_row_that_came_meanwhile(
    tmp_path, monkeypatch, added, answers, code, notes
):
    def put(id, note):
        args = {"store": "a", "columns": {"note": "text"}}
        ops = [{"set": id, "values": {"note": note}}]
        node.call("state.write", verb="data.put", args={**args, "ops": ops})

    def confirm(question, err):
        if not asked:
            put(added, "theirs")
        asked.append(question)
        return answers[len(asked) - 1]

    asked = []
    (tmp_path / "a.csv").write_text("id,note\n1,new\n3,new\n,appended\n")
    terminal = io.StringIO()
    terminal.isatty = lambda: True
    monkeypatch.setattr("sys.stdin", terminal)
    monkeypatch.setattr("click.confirm", confirm)
    with site.running(f"{site.QUIET}artifacts: true\n") as node:
        put("1", "old")
        ended = run(["data", "import", "a", str(tmp_path / "a.csv"), "--data", str(node.data)])
        rows = node.call("state.read", verb="data.get", args={"store": "a"})[0]["rows"]
    assert (ended, len(asked)) == (code, len(answers))
    assert [row["values"]["note"] for row in rows] == notes
