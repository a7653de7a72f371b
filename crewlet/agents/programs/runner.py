"""Runs one agent program as a process that outlives its node, so a restart does not end the run.

The node starts it as `python -I -S runner.py`, in the run's folder.
It imports only from the standard library, so that it stays small and an upgrade cannot change it.
Protocol 1, which a later node must still speak to the runners that it adopts:

- Standard input has the job as JSON (`Job`). One line of standard output says whether the program
  has started: `{}`, or its `errno` and `error`.
- The program's output goes to the files `stdout` and `stderr`. `end` is blank until it has ended,
  and then has its exit `code` and the `cause`, if the runner has ended it.
- A node that follows the run connects to `runner.sock` and reads the runner's pid. Each further
  byte from the runner means new output. In every version, any byte from a node ends the program.
- Connections to `door/gateway.sock` and to the job's port are passed on to `node.sock`.
"""

import json
import os
import select
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import IO, TypedDict

PROTOCOL = 1

CONTROL = "runner.sock"
NODE = "node.sock"
DOOR = "door/gateway.sock"
STDOUT = "stdout"
STDERR = "stderr"
END = "end"

# The values of `cause`: why the runner has ended the program.
STOPPED = "stopped"
DEADLINE = "deadline"
ORPHAN = "orphan"
DISK = "disk"
OUTPUT = "output"

MAX_STDOUT_BYTES = 1024**3
MAX_STDERR_BYTES = 1024**2
"""How much of standard error is kept from its start. Of the rest, only the last CHUNK_BYTES are."""

MAX_RESENT_BYTES = 4 * 1024**2
"""A request up to this size is sent again if the node dies before it has begun to answer."""

MAX_HELD_BYTES = 33 * 1024**2
"""How much of a request is read while no node listens.

It is more than the longest model request, so that the runner always notices if the client closes.
"""

MAX_CONNECTIONS = 128
CHUNK_BYTES = 64 * 1024
POLL_S = 0.1
FIRST_NODE_S = 30.0
"""The least time that the runner waits for the first connection of a node."""
TERM_GRACE_S = 2.0
PIPE_GRACE_S = 0.5
SPACE_GRACE_S = 5.0
"""How long a write waits on a full disk, while the node finds and ends the command that
filled it.
"""

_GUARD = "trap '' TERM; read -r _; kill -s KILL 0"
"""A shell script that leads the program's process group, and kills it if the runner dies.

Its `read` returns when the runner's end of the pipe closes.
"""


class Job(TypedDict):
    """The program to run, and its limits.

    - `timeout_s`: how long the program may run; 0 for no limit.
    - `orphan_s`: how long it may run while no node is connected.
    - `port_fd`: an inherited listening socket, or -1.
    - `starts`: the line that a relay in a container asks for at its start, by a secret name.
    """

    argv: list[str]
    variables: dict[str, str]
    folder: str
    stdin: str
    timeout_s: float
    orphan_s: float
    port_fd: int
    starts: dict[str, str]


def in_thread(work: Callable[..., object], *args: object) -> threading.Thread:
    thread = threading.Thread(target=work, args=args, daemon=True)
    thread.start()
    return thread


def pause() -> None:
    threading.Event().wait(POLL_S)


def listening(path: str) -> socket.socket:
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(path)
    listener.listen(MAX_CONNECTIONS)
    return listener


def serve(listener: socket.socket, work: Callable[[socket.socket], None]) -> None:
    """Accept connections forever, and run `work` on each in a thread of its own."""
    free_slots = threading.Semaphore(MAX_CONNECTIONS)

    def one(connection: socket.socket) -> None:
        with suppress(OSError), connection:
            work(connection)
        free_slots.release()

    while free_slots.acquire():
        try:
            in_thread(one, listener.accept()[0])
        except OSError, RuntimeError:
            free_slots.release()
            pause()


class Passage:
    """Passes one connection of the program on to the node, and holds it while no node listens.

    The current request is buffered until the first byte of its answer arrives. If the node dies
    before that, the request is sent again to the next node.
    """

    def __init__(self, client: socket.socket, starts: dict[str, str]) -> None:
        self._client = client
        self._starts = starts
        self._unanswered = bytearray()
        self._may_resend = True

    def run(self) -> None:
        if self._client.family != socket.AF_UNIX:
            self._client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._unanswered += self._client.recv(CHUNK_BYTES)
        if self._unanswered.startswith(b"START "):
            self._start_container()
            return
        # The bytes of a tunnel mean nothing to another connection.
        self._may_resend = self._unanswered.startswith((b"POST /", b"GET /"))
        while self._unanswered and (found := self._hold()) is not None:
            node, identity = found
            with node:
                self._exchange(node)
            if not (self._unanswered and self._may_resend):
                return
            pause()  # a dying node closes its sockets one after the other
            if _is_listening(identity):
                return

    def _start_container(self) -> None:
        """Send a container's relay its entry of `starts`, once, and keep the connection open.

        The relay ends its container when this connection closes.
        """
        name = self._unanswered[6:].partition(b" ")[0].decode("latin-1")
        if (start := self._starts.pop(name, None)) is not None:
            self._client.sendall(start.encode() + b"\n")
            while self._client.recv(CHUNK_BYTES):
                pass

    def _hold(self) -> tuple[socket.socket, object] | None:
        """Wait until a node listens, and return the result of `_connect_to_node`.

        Returns None if the client closes first. That client may have sent its request again on
        another connection, so passing this one on could pay for the same model request twice.
        """
        while (found := _connect_to_node()) is None:
            pause()
            while len(self._unanswered) < MAX_HELD_BYTES and _ready([self._client], [], 0)[0]:
                if not (data := self._client.recv(CHUNK_BYTES)):
                    return None
                self._unanswered += data
        return found

    def _exchange(self, node: socket.socket) -> None:
        """Copy both ways until the node closes. It may answer before it has read all."""
        client = self._client
        unsent = memoryview(bytes(self._unanswered))
        is_open = True
        node.setblocking(False)
        while True:
            reading = [node, client] if is_open and not unsent else [node]
            readable, writable = _ready(reading, [node] if unsent else [], None)
            if node in readable:
                try:
                    data = node.recv(CHUNK_BYTES)
                except OSError:
                    data = b""
                if not data:
                    return
                self._unanswered.clear()
                client.sendall(data)
            if writable:
                try:
                    unsent = unsent[node.send(unsent) :]
                except OSError:
                    unsent = unsent[:0]
                    is_open = False
            if client in readable:
                unsent = memoryview(client.recv(4 * CHUNK_BYTES))
                self._keep(unsent)
                if not unsent:
                    is_open = self._may_resend = False
                    node.shutdown(socket.SHUT_WR)

    def _keep(self, data: memoryview) -> None:
        """Buffer more bytes of the request, or drop the buffer if it cannot be sent again."""
        has_start = self._unanswered or data[:6].tobytes().startswith((b"POST /", b"GET /"))
        if self._may_resend and has_start and len(self._unanswered) < MAX_RESENT_BYTES:
            self._unanswered += data
        else:
            self._unanswered.clear()


def _ready(
    reading: list[socket.socket], writing: list[socket.socket], wait_s: float | None
) -> tuple[list[socket.socket], list[socket.socket]]:
    return select.select(reading, writing, [], wait_s)[:2]


def _connect_to_node() -> tuple[socket.socket, object] | None:
    """Connect to the node. Return the socket and an id of its listener, or None on failure."""
    node = socket.socket(socket.AF_UNIX)
    try:
        found = Path(NODE).stat()
        node.connect(NODE)
    except OSError:
        node.close()
        return None
    return node, (found.st_ino, found.st_ctime_ns)


def _is_listening(identity: object) -> bool:
    """Whether the same node still listens, which means that it has closed on purpose."""
    if (found := _connect_to_node()) is None:
        return False
    found[0].close()
    return found[1] == identity


class Runner:
    """Watches one program, stores its output, and ends it when it must stop.

    The constructor starts the program, and raises OSError or ValueError if it cannot.
    """

    def __init__(self, job: Job) -> None:
        self._job = job
        self._cause = ""
        self._ending = threading.Event()
        self._nodes: set[socket.socket] = set()
        self._orphan_at = time.monotonic() + max(FIRST_NODE_S, job["orphan_s"])
        # Its space is taken now, so that the end can be written to a full disk.
        self._end = os.open(END, os.O_WRONLY | os.O_CREAT, 0o600)
        os.write(self._end, b" " * 256)
        self._files = [os.open(one, os.O_WRONLY | os.O_CREAT, 0o600) for one in (STDOUT, STDERR)]
        self._control = listening(CONTROL)
        self._doors = [listening(DOOR)]
        if job["port_fd"] >= 0:
            self._doors.append(socket.socket(fileno=job["port_fd"]))
        pipe = subprocess.PIPE
        self._guard = subprocess.Popen(("/bin/sh", "-c", _GUARD), stdin=pipe, process_group=0)
        self._program = subprocess.Popen(
            job["argv"],
            env=job["variables"],
            cwd=job["folder"],
            stdin=pipe,
            stdout=pipe,
            stderr=pipe,
            process_group=self._guard.pid,
        )

    def run(self) -> None:
        """Wait until the program exits or must stop, end its process group, and write `end`."""
        job = self._job
        program = self._program
        signal.signal(signal.SIGTERM, lambda *_: self._stop(STOPPED))
        in_thread(serve, self._control, self._serve_node)
        for door in self._doors:
            in_thread(serve, door, lambda client: Passage(client, job["starts"]).run())
        in_thread(self._feed, program.stdin, job["stdin"].encode("utf-8", "replace"))
        copying = [
            in_thread(self._keep_stdout, program.stdout),
            in_thread(self._keep_stderr, program.stderr),
        ]
        exited = in_thread(self._await_exit)
        self._wait()
        for number in (signal.SIGTERM, signal.SIGKILL):  # also for what it has left behind
            with suppress(OSError):
                os.killpg(self._guard.pid, number)
            exited.join(TERM_GRACE_S)
        for thread in copying:
            thread.join(PIPE_GRACE_S)
        end = json.dumps({"code": program.poll(), "cause": self._cause})
        with suppress(OSError):
            os.pwrite(self._end, end.encode(), 0)
            Path(CONTROL).unlink()

    def _wait(self) -> None:
        deadline = time.monotonic() + (self._job["timeout_s"] or float("inf"))
        while not self._ending.wait(min(1.0, deadline - time.monotonic())):
            is_orphan = not self._nodes and time.monotonic() >= self._orphan_at
            if time.monotonic() >= deadline:
                self._stop(DEADLINE)
            elif is_orphan or not Path(END).exists():  # the data folder may have been deleted
                self._stop(ORPHAN)

    def _await_exit(self) -> None:
        self._program.wait()
        self._ending.set()

    def _stop(self, cause: str) -> None:
        self._cause = self._cause or cause
        self._ending.set()

    def _serve_node(self, node: socket.socket) -> None:
        """Serve a node's connection to `runner.sock`. When it closes, `orphan_s` starts to run."""
        node.sendall(b"%d\n" % os.getpid())
        self._nodes.add(node)
        try:
            while node.recv(1):
                self._stop(STOPPED)
        finally:
            self._orphan_at = time.monotonic() + self._job["orphan_s"]
            self._nodes.discard(node)
            if not self._job["orphan_s"]:
                self._stop(ORPHAN)

    def _feed(self, pipe: IO[bytes], data: bytes) -> None:
        with suppress(OSError), pipe:
            pipe.write(data)

    def _keep_stdout(self, pipe: IO[bytes]) -> None:
        size = 0
        while data := os.read(pipe.fileno(), CHUNK_BYTES):
            if (size := size + len(data)) > MAX_STDOUT_BYTES:
                self._stop(OUTPUT)
            else:
                self._write(self._files[0], data)

    def _keep_stderr(self, pipe: IO[bytes]) -> None:
        size = 0
        tail = b""
        while data := os.read(pipe.fileno(), CHUNK_BYTES):
            if size < MAX_STDERR_BYTES:
                size += len(data)
            else:
                data = tail = (tail + data)[-CHUNK_BYTES:]
                os.lseek(self._files[1], size, os.SEEK_SET)
            self._write(self._files[1], data)

    def _write(self, file: int, data: bytes) -> None:
        """Write output to its file and notify the nodes. A disk that stays full ends the run."""
        deadline = time.monotonic() + SPACE_GRACE_S
        while data:
            try:
                data = data[os.write(file, data) :]
            except OSError:
                if self._ending.wait(POLL_S) or time.monotonic() >= deadline:
                    self._stop(DISK)
                    break
        for node in list(self._nodes):
            with suppress(OSError):
                node.send(b"\n", socket.MSG_DONTWAIT)


def main() -> None:
    job: Job = json.load(sys.stdin.buffer)
    if os.fork():  # a node kills its children when it has to exit at once
        os._exit(0)
    os.setsid()
    report = os.dup(1)
    nothing = os.open(os.devnull, os.O_RDWR)
    for stream in (0, 1, 2):
        os.dup2(nothing, stream)
    try:
        runner = Runner(job)
    except (OSError, ValueError) as error:
        failure = {"errno": getattr(error, "errno", 0) or 0, "error": str(error)}
        os.write(report, json.dumps(failure).encode())
        return
    with suppress(OSError):  # the node may have died meanwhile
        os.write(report, b"{}")
    os.close(report)
    runner.run()


if __name__ == "__main__":
    main()
    os._exit(0)
