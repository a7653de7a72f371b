"""The first process in a closed sandbox: `relay.py SETTINGS PROGRAM ARG...`.

It joins a loopback port to the gateway's socket, runs the program and enforces the limits. It may
run in a container with another Python, so it imports only from the standard library of 3.8.
Each command waits for those imports. With `socket`, `signal`, `subprocess`, `json` and `pathlib`,
Python would take more than twice as long to start.

SETTINGS is `PORT,MEMORY_MB,PROCESSES,START,SOCKET`. SOCKET and PORT name both ends, and the port is
the program's proxy. START is given in a container, which gets the program's variables under that
name. MEMORY_MB and PROCESSES are limits, or 0. On macOS SOCKET is empty, because the gateway itself
listens on the port.
"""

from __future__ import annotations

import _signal as signal  # type: ignore[import-not-found]
import _socket as socket
import os
import resource
import sys
import threading
from contextlib import closing, suppress

POLL_S = 0.1
TERM_GRACE_S = 1.5
"""Less than the node waits before SIGKILL, which would not reach a container."""

KILLED: int = 128 + signal.SIGKILL


def connect(path: str) -> socket.socket:
    """An address has at most 107 bytes, so the folder is named by a descriptor."""
    folder, name = os.path.split(path)
    descriptor = os.open(folder, os.O_PATH)
    try:
        outer = socket.socket(socket.AF_UNIX)
        outer.connect(f"/proc/self/fd/{descriptor}/{name}")
        return outer
    finally:
        os.close(descriptor)


def pump(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(256 * 1024):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)


def join(inner: socket.socket, path: str) -> None:
    with suppress(OSError, RuntimeError), closing(inner), closing(connect(path)) as outer:
        inner.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sending = threading.Thread(target=pump, args=(inner, outer), daemon=True)
        sending.start()
        pump(outer, inner)
        sending.join()


def _listen(port: int) -> socket.socket:
    listener = socket.socket()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind(("127.0.0.1", port))
    listener.listen(128)
    return listener


def serve(listener: socket.socket, path: str) -> None:
    while True:
        with suppress(OSError, RuntimeError):
            descriptor, _ = listener._accept()  # type: ignore[attr-defined]
            inner = socket.socket(fileno=descriptor)
            threading.Thread(target=join, args=(inner, path), daemon=True).start()


def variables_from(path: str, name: str) -> dict[str, str]:
    """Ask the gateway, and end the container when it closes the connection."""
    import json

    outer = connect(path)
    outer.sendall(f"START {name} HTTP/1.1\r\nHost: gateway\r\n\r\n".encode())
    line = os.fdopen(outer.detach(), "rb")
    variables: dict[str, str] = json.loads(line.readline())

    def watch() -> None:
        with suppress(OSError):
            line.read(1)
        os._exit(KILLED)

    threading.Thread(target=watch, daemon=True).start()
    return variables


def _tmpfs_kib() -> int:
    """What the sandbox's own folders in memory hold. A mount of a part of one is the node's."""
    kib = {}
    with open("/proc/self/mountinfo", "rb") as mounts:
        for line in mounts:
            device, part, path, options = line.split()[2:6]
            if b" - tmpfs " in line and part == b"/" and options.startswith(b"rw"):
                with suppress(OSError):
                    disk = os.statvfs(path)
                    kib[device] = (disk.f_blocks - disk.f_bfree) * disk.f_frsize // 1024
    return sum(kib.values())


def excess(memory_mb: int, processes: int) -> str:
    """Say which limit the other processes have passed. /proc lists only this sandbox's."""
    kib = shared_kib = tasks = 0
    for name in os.listdir("/proc"):
        if name.isdigit() and int(name) not in (1, os.getpid()):
            with suppress(OSError), open(f"/proc/{name}/status", "rb") as status:
                for line in status:
                    if line.startswith((b"RssAnon:", b"VmSwap:")):
                        kib += int(line.split()[1])
                    elif line.startswith(b"RssShmem:"):
                        shared_kib += int(line.split()[1])
                    elif line.startswith(b"Threads:"):
                        tasks += int(line.split()[1])
    # A mapped file in /dev/shm is in both counts.
    if memory_mb and kib + max(shared_kib, _tmpfs_kib()) > memory_mb * 1024:
        return f"more than {memory_mb} MiB of memory and /tmp; raise `workspace.memory_mb`"
    if processes and tasks > processes:
        return f"more than {processes} processes and threads; raise `workspace.processes`"
    return ""


def wait(child: int, memory_mb: int, processes: int) -> int:
    """Return at the child's exit, or at a limit. The sandbox and its processes end with this one.

    The main thread enforces the limits, so that an error there ends the sandbox too."""
    ended: list[int] = []
    waiting = threading.Thread(target=lambda: ended.append(os.waitpid(child, 0)[1]), daemon=True)
    waiting.start()
    is_limited = memory_mb or processes
    while True:
        waiting.join(POLL_S if is_limited else None)
        has_ended = not waiting.is_alive()
        # A command that has failed may have met the size of /tmp since the last look.
        if is_limited and ended != [0] and (passed := excess(memory_mb, processes)):
            print(f"error: the sandbox was ended at {passed}", file=sys.stderr, flush=True)
            return KILLED
        if has_ended:
            status = ended[0]
            return os.WEXITSTATUS(status) if os.WIFEXITED(status) else 128 + os.WTERMSIG(status)


def java_proxy(port: int) -> str:
    """Java ignores the usual variables, and Maven since 3.9 must be told to follow Java."""
    options = [f" -D{s}.proxyHost=127.0.0.1 -D{s}.proxyPort={port}" for s in ("http", "https")]
    return "".join(options) + " -Daether.connector.http.useSystemProperties=true"


def main(text: str, *argv: str) -> int:
    *numbers, start, path = text.split(",", 4)
    port, memory_mb, processes = map(int, numbers)
    variables = dict(os.environ)
    signal.signal(signal.SIGTERM, lambda *_: None)  # in bwrap, the program gets its own
    if path:
        threading.Thread(target=serve, args=(_listen(port), path), daemon=True).start()
    if start:
        variables.update(variables_from(path, start))
    url = f"http://127.0.0.1:{port}"
    own = {"http": url, "https": url, "all": url, "no": "127.0.0.1,localhost,::1"}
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
    ignored_by_python = (signal.SIGPIPE, signal.SIGXFSZ)
    try:
        child = os.posix_spawnp(argv[0], argv, variables, setsigdef=ignored_by_python)
    except OSError as error:
        print(f"error: cannot start {argv[0]} in the sandbox: {error.strerror}", file=sys.stderr)
        return 127

    def terminate(*_: object) -> None:
        with suppress(ProcessLookupError):
            os.kill(child, signal.SIGTERM)
        threading.Timer(TERM_GRACE_S, os._exit, (KILLED,)).start()

    if start:
        signal.signal(signal.SIGTERM, terminate)
    return wait(child, memory_mb, processes)


if __name__ == "__main__":
    os._exit(main(*sys.argv[1:]))
