"""The first process in a closed sandbox: `relay.py SETTINGS PROGRAM ARG...`.

The sandbox has no network. This script forwards loopback ports in it to the gateway's Unix socket,
runs the program, and enforces the limits on memory and processes. It may run in a container with
another Python, so it imports only from the standard library of 3.8.

Each command waits for those imports. With `socket`, `signal`, `threading`, `contextlib` and
`json`, Python would take more than twice as long to start.

SETTINGS is `PORT,MEMORY_MB,PROCESSES,START,FORWARDS,SOCKET`:

- PORT is the program's HTTP proxy, and is forwarded to the gateway's SOCKET. On macOS SOCKET is
  empty, because the gateway itself listens on the port.
- MEMORY_MB and PROCESSES are limits, or 0.
- START is given only in a container: the name under which the gateway has the program's variables.
- FORWARDS has a word `ADDRESS=HOST:PORT` for each further port.

Without a PROGRAM, it waits for the words of one on stdin, as `request_for` writes them.
"""

from __future__ import annotations

import _signal as signal  # type: ignore[import-not-found]
import _socket as socket
import os
import resource
import sys
from _thread import allocate_lock, start_new_thread

POLL_S = 0.1
TERM_GRACE_S = 1.5
"""Shorter than the node's own wait before SIGKILL, because that would not reach a container."""

KILLED: int = 128 + signal.SIGKILL

HEAD_BYTES = 64 * 1024
_END_OF_HEAD = b"\r\n\r\n"
_ANY_ADDRESS = ("0.0.0.0", "::")  # noqa: S104 - nothing listens there
_NOT_PASSED_ON = (b"connection:", b"proxy-")

_reported: set[bytes] = set()  # the reasons for failed tunnels that were already printed


class suppress:
    """As in `contextlib`."""

    def __init__(self, *errors: type[Exception]) -> None:
        self._errors = errors

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        return isinstance(error, self._errors)


def connect(path: str) -> socket.socket:
    """Connect to the gateway's Unix socket.

    An address has at most 107 bytes, so the socket's folder is named by a file descriptor.
    """
    folder, name = os.path.split(path)
    descriptor = os.open(folder, os.O_PATH)
    try:
        upstream = socket.socket(socket.AF_UNIX)
        upstream.connect(f"/proc/self/fd/{descriptor}/{name}")
        return upstream
    finally:
        os.close(descriptor)


def pump(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(256 * 1024):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def _head_from(source: socket.socket) -> tuple[bytes, bytes]:
    """Return the head of an HTTP message, and the bytes that came with it."""
    data = b""
    while _END_OF_HEAD not in data and len(data) < HEAD_BYTES and (more := source.recv(4096)):
        data += more
    head, end, rest = data.partition(_END_OF_HEAD)
    return head + end, rest


def _tunnel(client_socket: socket.socket, path: str, target: str) -> socket.socket:
    """Open a tunnel to `target` through the gateway, for a client that knows no proxy.

    If the host cannot be reached, that client sees only a closed connection, so the reason is
    printed.
    """
    upstream = connect(path)
    upstream.sendall(f"CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n\r\n".encode())
    head, rest = _head_from(upstream)
    if head[9:12] == b"200":
        client_socket.sendall(rest)
        return upstream
    if head[9:12] == b"502" and (reason := rest or upstream.recv(4096)) not in _reported:
        _reported.add(reason)
        os.write(2, reason)
    raise ConnectionRefusedError


def _own_address(host: str) -> str:
    """Return the loopback address if `host` names the sandbox itself, else ''.

    The servers that the company file lists have addresses from 127.1.0.0 on, and do not count.
    """
    if host in (*_ANY_ADDRESS, os.uname().nodename.lower()) or host.endswith(".localhost"):
        return "127.0.0.1"
    if host.startswith("127.") and host.replace(".", "").isdigit():
        return host
    with suppress(OSError), open("/etc/hosts", encoding="latin-1") as lines:
        for line in lines:
            if line.startswith(("127.0.", "::1")) and host in line.partition("#")[0].split():
                return line.split()[0]
    return ""


def _own_server(client_socket: socket.socket, head: bytes) -> socket.socket | None:
    """Connect to a server inside the sandbox if the proxy request is for one, else return None.

    `no_proxy` is not enough for that, because clients differ in what it can name.
    """
    with suppress(OSError, ValueError, OverflowError):
        first, *lines = head.split(b"\r\n")
        method, target, version = first.decode("latin-1").split(" ")
        authority, _, rest = target.replace("http://", "", 1).partition("/")
        host, _, port = authority.lower().rpartition(":")
        if not host or not (address := _own_address(host.strip("[]"))):
            return None
        server = _socket_for(address)
        server.connect((address, int(port)))
        server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if method == "CONNECT":
            client_socket.sendall(b"HTTP/1.1 200 OK" + _END_OF_HEAD)
        else:  # the client's next request may be for another host
            start = f"{method} /{rest} {version}\r\nConnection: close".encode("latin-1")
            kept = (line for line in lines if not line.lower().startswith(_NOT_PASSED_ON))
            server.sendall(b"\r\n".join([start, *kept]))
        return server
    return None


def _route_request(client_socket: socket.socket, path: str) -> socket.socket:
    """Pass a proxy request to a server in the sandbox or to the gateway; return that socket."""
    head, rest = _head_from(client_socket)
    if (upstream := _own_server(client_socket, head)) is None:
        upstream = connect(path)
        # One write: the gateway may refuse the head and close, and a second write would then fail.
        upstream.sendall(head + rest)
    elif rest:
        upstream.sendall(rest)
    return upstream


def join(client_socket: socket.socket, path: str, target: str) -> None:
    """Copy a connection both ways to the gateway. Without a `target`, it is a proxy request.

    The sockets are closed when the last thread that uses them has ended.
    """
    with suppress(OSError, RuntimeError):
        client_socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        upstream = (
            _tunnel(client_socket, path, target) if target else _route_request(client_socket, path)
        )
        start_new_thread(pump, (client_socket, upstream))
        pump(upstream, client_socket)


def _socket_for(address: str) -> socket.socket:
    return socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)


def listen(address: str, port: int, path: str, target: str = "") -> None:
    listener = _socket_for(address)
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind((address.encode(), port))  # a text would import the codec `idna`
    listener.listen(128)
    start_new_thread(serve, (listener, path, target))


def serve(listener: socket.socket, path: str, target: str) -> None:
    while True:
        with suppress(OSError, RuntimeError):
            descriptor, _ = listener._accept()  # type: ignore[attr-defined]
            start_new_thread(join, (socket.socket(fileno=descriptor), path, target))


def variables_from(path: str, name: str) -> dict[str, str]:
    """Get the program's variables from the gateway. If that connection closes, exit at once."""
    import json

    upstream = connect(path)
    upstream.sendall(f"START {name} HTTP/1.1\r\nHost: gateway\r\n\r\n".encode())
    line = os.fdopen(upstream.detach(), "rb")
    variables: dict[str, str] = json.loads(line.readline())

    def watch() -> None:
        with suppress(OSError):
            line.read(1)
        os._exit(KILLED)

    start_new_thread(watch, ())
    return variables


def _tmpfs_kib() -> int:
    """Return the size of the files in the sandbox's own tmpfs folders.

    A mount of only a part of a tmpfs belongs to the node, and is not counted.
    """
    kib = {}
    with open("/proc/self/mountinfo", "rb") as mounts:
        for line in mounts:
            device, part, path, options = line.split()[2:6]
            if b" - tmpfs " in line and part == b"/" and options.startswith(b"rw"):
                with suppress(OSError):
                    disk = os.statvfs(path)
                    kib[device] = (disk.f_blocks - disk.f_bfree) * disk.f_frsize // 1024
    return sum(kib.values())


def _proc_numbers(process: str, file: str) -> dict[bytes, int]:
    """Return the numbers of a file in /proc, or none if it cannot be read."""
    with suppress(OSError), open(f"/proc/{process}/{file}", "rb") as lines:
        rows = (row for row in map(bytes.split, lines) if len(row) > 1 and row[1].isdigit())
        return {row[0].rstrip(b":"): int(row[1]) for row in rows}
    return {}


def _resident_kib(status: dict[bytes, int]) -> tuple[int, int]:
    """Return a process's private and shared memory. Pages that others map too count in full."""
    return status.get(b"RssAnon", 0) + status.get(b"VmSwap", 0), status.get(b"RssShmem", 0)


def _proportional_kib(process: str) -> tuple[int, int]:
    """Like `_resident_kib`, with each page divided among its users. It takes much longer."""
    shares = _proc_numbers(process, "smaps_rollup")
    if b"Pss_Anon" not in shares:  # a process can close that file, and Linux 5.2 lacks the line
        return _resident_kib(_proc_numbers(process, "status"))
    return shares[b"Pss_Anon"] + shares.get(b"SwapPss", 0), shares.get(b"Pss_Shmem", 0)


def _total_mb(sizes: list[tuple[int, int]]) -> float:
    # A mapped file in /dev/shm is in both counts.
    shared_kib = max(sum(shared for _, shared in sizes), _tmpfs_kib())
    return (sum(private for private, _ in sizes) + shared_kib) / 1024


def _other_pids() -> list[str]:
    """Return the ids of the sandbox's other processes. /proc lists only this sandbox's."""
    return [
        one for one in os.listdir("/proc") if one.isdigit() and int(one) not in (1, os.getpid())
    ]


def excess(memory_mb: int, processes: int) -> str:
    """Say which limit the sandbox's other processes have exceeded, or return ''."""
    statuses = [_proc_numbers(one, "status") for one in _other_pids()]
    if memory_mb and _total_mb([*map(_resident_kib, statuses)]) > memory_mb:
        # Twice, because the share of a process that ends during a count is counted again.
        recounts = (_total_mb([*map(_proportional_kib, _other_pids())]) for _ in range(2))
        if all(used_mb > memory_mb for used_mb in recounts):
            return f"more than {memory_mb} MiB of memory and /tmp; raise `workspace.memory_mb`"
    if processes and sum(one.get(b"Threads", 0) for one in statuses) > processes:
        return f"more than {processes} processes and threads; raise `workspace.processes`"
    return ""


def wait(child: int, memory_mb: int, processes: int) -> int:
    """Return the exit code at the child's end, or KILLED when a limit is exceeded.

    The sandbox and all its processes end with this one. The main thread enforces the limits, so
    that an error there ends the sandbox too.
    """
    ended: list[int] = []  # gets the child's wait status
    running = allocate_lock()
    running.acquire()

    def reap() -> None:
        try:
            ended.append(os.waitpid(child, 0)[1])
        finally:
            running.release()

    start_new_thread(reap, ())
    is_limited = memory_mb or processes
    while True:
        has_ended = running.acquire(timeout=POLL_S if is_limited else -1)
        # Check once more after a failed command: it may have filled /tmp since the last check.
        # Only a command that has succeeded, with the status 0, skips the check.
        if is_limited and ended != [0] and (exceeded := excess(memory_mb, processes)):
            print(f"error: the sandbox was ended at {exceeded}", file=sys.stderr, flush=True)
            return KILLED
        if has_ended:
            status = ended[0]
            return os.WEXITSTATUS(status) if os.WIFEXITED(status) else 128 + os.WTERMSIG(status)


def java_proxy(port: int) -> str:
    """Return the Java options that set the proxy.

    Java ignores the usual variables, and Maven since 3.9 must be told to follow Java.
    """
    options = [f" -D{s}.proxyHost=127.0.0.1 -D{s}.proxyPort={port}" for s in ("http", "https")]
    transports = ("connector.http", "transport.apache")  # the second since Maven 3.10
    return "".join([*options, *(f" -Daether.{t}.useSystemProperties=true" for t in transports)])


def request_for(argv: list[str]) -> bytes:
    """Encode a command for the stdin of a waiting relay. Raises ValueError.

    The number of words comes first, so that a command that was cut off never runs.
    """
    if any("\0" in word for word in argv):
        raise ValueError("embedded null byte")
    return b"".join(os.fsencode(word) + b"\0" for word in (str(len(argv)), *argv))


def _requested() -> tuple[str, ...]:
    count, *words = os.fsdecode(sys.stdin.buffer.read()).split("\0")
    if count != str(len(words) - 1):
        os._exit(KILLED)
    return tuple(words[:-1])


def main(text: str, *argv: str) -> int:
    """Run the program `argv`, and return its exit code. `text` is the SETTINGS described above."""
    *numbers, start, forwards, path = text.split(",", 5)
    port, memory_mb, processes = map(int, numbers)
    variables = dict(os.environ)
    signal.signal(signal.SIGTERM, lambda *_: None)  # bwrap's program is signalled directly
    if path:
        listen("127.0.0.1", port, path)
        for address, target in (word.split("=") for word in forwards.split()):
            with suppress(OSError):  # the machine may lack IPv6
                listen(address, int(target.rpartition(":")[2]), path, target)
    if start:
        variables.update(variables_from(path, start))
    url = f"http://127.0.0.1:{port}"
    own = {"http": url, "https": url, "all": url, "no": "127.0.0.1,localhost,::1,0.0.0.0"}
    for name, value in own.items():
        variables[f"{name}_proxy"] = variables[f"{name.upper()}_PROXY"] = value
    variables["NODE_USE_ENV_PROXY"] = "1"
    variables["YARN_HTTP_PROXY"] = variables["YARN_HTTPS_PROXY"] = url
    variables["JAVA_TOOL_OPTIONS"] = variables.get("JAVA_TOOL_OPTIONS", "") + java_proxy(port)
    if processes:
        # It stops a fork bomb between two polls. The margin is for the relay's own threads.
        with suppress(ValueError):
            resource.setrlimit(resource.RLIMIT_NPROC, (2 * processes + 512,) * 2)
    if memory_mb:
        # Several commands can use up the machine together. The kernel then ends one of them.
        with suppress(OSError), open("/proc/self/oom_score_adj", "wb") as score:
            score.write(b"1000")
    argv = argv or _requested()
    ignored_by_python = (signal.SIGPIPE, signal.SIGXFSZ)
    try:
        child = os.posix_spawnp(argv[0], argv, variables, setsigdef=ignored_by_python)
    except OSError as error:
        print(f"error: cannot start {argv[0]} in the sandbox: {error.strerror}", file=sys.stderr)
        return 127

    def terminate(*_: object) -> None:
        with suppress(ProcessLookupError):
            os.kill(child, signal.SIGTERM)
        signal.signal(signal.SIGALRM, lambda *_: os._exit(KILLED))
        signal.setitimer(signal.ITIMER_REAL, TERM_GRACE_S)

    if start:
        signal.signal(signal.SIGTERM, terminate)
    return wait(child, memory_mb, processes)


if __name__ == "__main__":
    os._exit(main(*sys.argv[1:]))
