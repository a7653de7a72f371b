"""Both clients, plain HTTP and the commands, against a node in its own process."""

import asyncio
import json
import math
import os
import select
import subprocess
import sys
import uuid
from contextlib import closing, contextmanager

import httpx2
import pytest

from crewlet import AsyncClient, Client
from crewlet.errors import NodeRefused, TaskTimeout
from crewlet.node.tasks.draft_readers import MAX_READERS
from tests.broker.ports import free_ports
from tests.end_to_end.harness import Company, until
from tests.end_to_end.test_examples import ROOT
from tests.end_to_end.test_web_hosts import cli, kill
from tests.node.streams.reader import Reader
from tests.node.streams.served import Writer

pytestmark = pytest.mark.real

SECRET = "sk-0123456789"


class Served(Writer):
    def __init__(self, folder):
        super().__init__(folder)
        (port,) = free_ports(1)
        (folder / "own.yaml").write_text(json.dumps({"dashboard": {"port": port}}))
        self.files = Company(folder, self.company)
        self.socket = self.files.data
        self.http = f"http://127.0.0.1:{port}"

    def start(self):
        env = {"PYTHONPATH": str(ROOT), "SOME_TOKEN": SECRET}
        self.node = self.files.start("--node", str(self.files.folder / "own.yaml"), env=env)

    def new_token(self, role="operator"):
        name = f"t{uuid.uuid4().hex[:8]}"
        return name, cli(self.node, "token", "create", name, "--role", role)

    def new_task(self):
        """Its text is its id."""
        id = uuid.uuid4().hex
        self.node.call("send", handle="dev", text=id, id=id, conversation=id)
        return id


@pytest.fixture(autouse=True)
def _no_proxy(monkeypatch):
    monkeypatch.setenv("no_proxy", "*")


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    served = Served(tmp_path_factory.mktemp("node"))
    served.start()
    try:
        _, served.token = served.new_token()
        yield served
    finally:
        served.node.end()


class Blocking:
    """An `AsyncClient` whose `stream` is a plain generator."""

    def __init__(self, *nodes, token):
        self._client = AsyncClient(*nodes, token=token)

    def stream(self, *args, **options):
        pieces = self._client.stream(*args, **options)
        with asyncio.Runner() as runner:

            async def step():
                return await anext(pieces, None)

            while piece := runner.run(step()):
                yield piece


@pytest.fixture(params=[Client, Blocking])
def kind(request):
    return request.param


@pytest.fixture(params=["socket", "http"])
def client(request, kind, served):
    return kind(getattr(served, request.param), token=served.token)


def text_of(piece):
    return piece.kind, piece.text


@pytest.mark.certifies(2850, 2851, 2853)
def test_a_client_reads_resumes_and_gets_the_end(client, served):
    id = served.new_task()
    with closing(client.stream("dev", id)) as pieces:
        served.write(id, f"One\u2028\n\ndata: x {SECRET[:7]}")
        first = next(pieces)
        assert text_of(first) == ("replace", "One\u2028\n\ndata: x ")
        served.write(id, f"{SECRET[7:]} 🙂")
        assert text_of(next(pieces)) == ("append", "*** 🙂")
        with closing(client.stream("dev", id, after=first.cursor)) as again:
            assert text_of(next(again)) == ("append", "*** 🙂")
        served.write(id, "Two.", "replace")
        assert text_of(next(pieces)) == ("replace", "Two.")
        served.answer(id, f"Use {SECRET}.")
        (end,) = pieces
    assert (*text_of(end), end.status.state, end.status.id) == ("end", "Use ***.", "done", id)
    assert list(client.stream("dev", id)) == [end]


@pytest.mark.certifies(2855)
def test_an_unknown_id_ends_and_wrong_arguments_are_refused(client, served):
    (end,) = client.stream("dev", "never & ever/?")
    assert (end.kind, end.status.state, end.status.id) == ("end", "unknown", "never & ever/?")
    for args, error in [
        (("nobody", "a"), "nobody"),
        (("../x", "a"), "not the handle"),
        (("dev", "\n"), "a task's id"),
        (("dev", "a", None), "`after`"),
    ]:
        with pytest.raises(NodeRefused, match=error):
            list(client.stream(*args))


def test_a_time_limit_holds_and_a_cancel_ends_the_stream(client, served):
    id = served.new_task()
    with pytest.raises(TaskTimeout, match=r"did not end within 0\.5 s; .* reads on$") as raised:
        list(client.stream("dev", id, timeout_s=0.5))
    assert raised.value.id == id
    served.write(id, "Draft.")
    with closing(client.stream("dev", id)) as pieces:
        next(pieces)
        Client(served.socket).cancel("dev", id)
        assert [(piece.text, piece.status.outcome) for piece in pieces] == [("", "stopped")]


def test_a_stream_may_have_no_time_limit(client, served):
    id = served.new_task()
    served.write(id, "Draft.")
    with closing(client.stream("dev", id, timeout_s=math.inf)) as pieces:
        assert text_of(next(pieces)) == ("replace", "Draft.")
        served.answer(id, "Done.")
        assert [text_of(piece) for piece in pieces] == [("end", "Done.")]


def test_a_client_without_a_node_says_so(kind, tmp_path):
    with pytest.raises(NodeRefused, match="no node runs on this data folder"):
        list(kind(tmp_path, token=None).stream("dev", "a", timeout_s=0.3))


@pytest.mark.long
@pytest.mark.certifies(2851)
def test_each_client_goes_on_after_a_kill(served):
    id = served.new_task()
    served.write(id, "Before.")
    clients = [
        kind(way, token=served.token)
        for kind in (Client, Blocking)
        for way in (served.socket, served.http)
    ]
    streams = [client.stream("dev", id) for client in clients]
    assert {text_of(next(pieces)) for pieces in streams} == {("replace", "Before.")}
    kill(served.node)
    served.write(id, "After.", "replace")
    served.start()
    assert {text_of(next(pieces)) for pieces in streams} == {("replace", "After.")}
    served.answer(id, "Done.")
    assert [text_of(end) for pieces in streams for end in pieces] == [("end", "Done.")] * 4


@contextmanager
def events(served, id, token, **headers):
    """Yield the response, and an iterator of its events' fields."""

    def read(response):
        fields = {}
        for line in response.iter_lines():
            if line and not line.startswith(":"):
                fields.update([line.split(": ", 1)])
            elif fields:
                yield fields | {"data": json.loads(fields["data"])}
                fields = {}

    url = f"{served.http}/tasks/dev/stream?id={id}"
    headers["authorization"] = f"Bearer {token}"
    with httpx2.stream("GET", url, headers=headers, timeout=60) as response:
        yield response, read(response)


@pytest.mark.certifies(2851)
def test_http_gives_server_sent_events_and_takes_the_last_ones_id(served):
    id = served.new_task()
    served.write(id, "One ")
    with events(served, id, served.token) as (response, found):
        assert response.headers["content-type"].startswith("text/event-stream")
        first = next(found)
    assert (first["event"], first["data"]["text"]) == ("replace", "One ")
    served.write(id, "two.")
    with events(served, id, served.token, **{"Last-Event-ID": first["id"]}) as (_, found):
        assert next(found)["data"]["text"] == "two."
        served.answer(id, "Done.")
        (end,) = found
    assert (end["event"], end["data"]["status"]["answer"]) == ("end", "Done.")


@pytest.mark.certifies(2855)
def test_a_viewer_is_refused_and_a_revoked_token_loses_its_stream(served):
    id = served.new_task()
    served.write(id, "Draft.")
    _, viewer = served.new_token("viewer")
    with pytest.raises(NodeRefused, match="needs the role operator"):
        list(Client(served.http, token=viewer).stream("dev", id))
    name, token = served.new_token()
    with events(served, id, token) as (_, found):
        next(found)
        cli(served.node, "token", "revoke", name)
        assert list(found) == []
    served.answer(id, "Done.")


@pytest.mark.certifies(2856)
def test_a_client_waits_for_room_and_a_reader_that_has_left_frees_its_place(served):
    async def main():
        client = AsyncClient(served.socket)
        readers = [Reader(client.stream("dev", id)) for _ in range(MAX_READERS - 1)]
        readers.append(Reader(AsyncClient(served.http, token=served.token).stream("dev", id)))
        for reader in readers:
            await reader.shows("Draft.")
        with pytest.raises(TaskTimeout, match="has 256 readers"):
            await anext(client.stream("dev", id, timeout_s=2))
        for gone in (readers.pop(), readers.pop(0)):
            waiting = Reader(client.stream("dev", id))
            await gone.leave()
            await waiting.shows("Draft.")
            readers.append(waiting)
        await client.cancel("dev", id)
        assert {(await reader.end()).status.outcome for reader in readers} == {"stopped"}

    id = served.new_task()
    served.write(id, "Draft.")
    asyncio.run(main())


class Terminal:
    def __init__(self, served, *words):
        self._own, other = os.openpty()
        command = [sys.executable, "-m", "crewlet", *words, "--data", served.socket]
        self.process = subprocess.Popen(command, stdin=other, stdout=other, stderr=other)
        self._other = other
        self.screen = ""

    def type(self, text):
        os.write(self._own, text.encode())

    def shows(self, end):
        def has_it():
            while select.select([self._own], [], [], 0)[0]:
                self.screen += os.read(self._own, 65536).decode().replace("\r\n", "\n")
            return self.screen.endswith(end)

        try:
            until(has_it)
        except AssertionError:
            pytest.fail(f"{end!r} is not the end of {self.screen!r}")

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self._own)
        os.close(self._other)


@pytest.mark.certifies(2860)
def test_send_shows_the_words_on_a_terminal_and_prints_none_twice(served):
    with closing(Terminal(served, "send", "dev", "sent", "--wait")) as terminal:
        served.write("sent", "Let me \x1b[31mlook. ")
        terminal.shows("Let me \\x1b[31mlook.")
        served.write("sent", "It is ", "replace")
        terminal.shows("look.\nIt is")
        served.answer("sent", "It is 7.")
        terminal.shows("look.\nIt is 7.\n")
        assert terminal.process.wait(30) == 0
    served.write("piped", "Draft.")
    served.answer("piped", "Answer.")
    assert cli(served.node, "send", "dev", "piped", "--wait") == "Answer."


@pytest.mark.certifies(2860)
def test_chat_shows_the_words_and_then_an_answer_that_differs(served):
    with closing(Terminal(served, "chat", "dev")) as terminal:
        for text in ("one", "two"):
            terminal.shows("> ")
            terminal.type(f"{text}\n")
            served.write(text, f"Draft {text}.")
            terminal.shows(f"Draft {text}.")
            served.answer(text, f"Answer {text}.")
            terminal.shows(f"Draft {text}.\nAnswer {text}.\n> ")


@pytest.mark.certifies(2860)
def test_task_show_follows_to_the_end(served):
    id = served.new_task()
    with closing(Terminal(served, "task", "show", "dev", id, "--follow")) as terminal:
        served.write(id, "It is ")
        terminal.shows("It is")
        served.answer(id, "It is 7.")
        terminal.shows("ack\n")
        assert terminal.process.wait(30) == 0
    assert terminal.screen.startswith("It is 7.\n") and terminal.screen.count("It is") == 1
    (end,) = json.loads(cli(served.node, "task", "show", "dev", id, "--follow", "-o", "json"))
    assert (end["kind"], end["text"]) == ("end", "It is 7.")
    with closing(Terminal(served, "task", "show", "dev", "never", "--follow")) as terminal:
        terminal.shows("an id is kept for seven days\n")
        assert terminal.process.wait(30) == 3
