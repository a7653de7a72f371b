"""A stream's copy that fails at any step and is tried again equals one that never failed.

The server is a double, so that each step can fail in virtual time.
tests/broker/test_snapshots.py copies from a real one.
"""

from types import SimpleNamespace

import pytest

from actors.ports import Unavailable
from crewlet.broker.jetstream.backups import snapshots
from crewlet.broker.jetstream.backups.snapshots import OWNERSHIP
from crewlet.broker.jetstream.names import AGENT
from crewlet.broker.snapshots import file_of
from crewlet.node.tables import all_tables
from tests.guards.virtual import virtual

PIECES = (b"first piece", b"second piece")
LATE = (b"first late message", b"second late message")


@pytest.fixture(autouse=True)
def without_threads(monkeypatch):
    """Virtual time would run on while a thread writes."""

    async def call(function, *arguments, **keywords):
        return function(*arguments, **keywords)

    monkeypatch.setattr(snapshots.asyncio, "to_thread", call)


class Server:
    """Also the API and the connection. A transfer breaks off at the message that it `loses`."""

    def __init__(self, stream, loses=lambda number, data: False):
        self.connection = self
        self.stream = stream
        self.loses = loses
        self.sent = 0

    def arrives(self, data=b""):
        self.sent += 1
        return not self.loses(self.sent, data)

    def deliver(self, data=b"", reply="", **headers):
        self.is_cut = self.is_cut or not self.arrives(data)
        if not self.is_cut:
            self.hear(SimpleNamespace(subject="a", data=data, reply=reply, headers=headers))

    async def pages(self, subject, field):
        if field == "streams":
            yield self.stream

    async def call(self, subject, request=None, timeout_s=0):
        if request and not self.arrives():
            raise Unavailable("no answer")
        if subject.startswith("STREAM.SNAPSHOT"):
            for number, piece in enumerate(PIECES, 1):
                self.deliver(piece, f"piece.{number}")
            self.deliver(Status="204")
        state = {"last_seq": 2, "messages": 2, "subjects": {"login": 1}}
        return {"config": {"max_msgs_per_subject": 1, "retention": "limits"}, "state": state}

    def send(self, subject, data=b"", inbox=""):
        if inbox:
            for number, late in enumerate(LATE, 1):
                self.deliver(late, f"$JS.ACK.{self.stream}.c.1.{number + 2}.{number}.0.0")
            self.deliver(Status="404")

    def new_inbox(self):
        return "inbox"

    def add_subscriber(self, subject, hear):
        self.hear = hear
        self.is_cut = False
        return SimpleNamespace(subject=subject)

    def drop(self, route):
        self.hear = None


async def copied(server, folder, missing=None):
    copies = snapshots.snapshot(server, folder, events=False, tables=all_tables(), missing=missing)
    return [file_of(folder, copy.stream).read_bytes() async for copy in copies]


@pytest.mark.parametrize("stream", [AGENT, OWNERSHIP])
@virtual
async def test_a_second_try_keeps_nothing_of_the_first(stream, tmp_path):
    (whole,) = await copied(sound := Server(stream), tmp_path)
    assert [whole.count(late) for late in LATE] == [1, 1]
    for lost in range(1, sound.sent + 1):
        server = Server(stream, lambda number, data, lost=lost: number == lost)
        assert await copied(server, tmp_path) == [whole], lost


@pytest.mark.parametrize("lost", [*PIECES, *LATE])
@virtual
async def test_a_copy_that_fails_at_each_try_is_named_and_leaves_no_half(lost, tmp_path):
    server = Server(AGENT, lambda number, data: data == lost)
    with pytest.raises(Unavailable):
        await copied(server, tmp_path)
    assert await copied(server, tmp_path, missing := {}) == []
    assert list(missing) == [AGENT] and not file_of(tmp_path, AGENT).exists()
