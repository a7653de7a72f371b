"""Explains why a command failed in a closed sandbox, which reaches only listed hosts and paths.

To the command, a hidden file just seems to be missing, and a local port to be down. This module
finds such errors in its output. The agent and a person are then told which key of the company file
would allow the access.
"""

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

from crewlet.agents.gateway.closed_sandbox import data_of_nodes, listed_paths
from crewlet.agents.gateway.forwards import FIRST_PORT, forwards_of
from crewlet.agents.gateway.refusals import Refusals
from crewlet.agents.gateway.tunnel import Tunnels
from crewlet.agents.job import Job
from crewlet.agents.workspaces.sandbox.confinement import always_there

MAX_PATHS: Final = 3
"""The most paths, and the most ports, that are explained for one output."""

SEARCHED_CHARS: Final = 16_000
"""How much of the end of an output is searched for errors."""

_MISSING: Final = re.compile(
    r"no such file|ENOENT|not found|cannot (find|open)|does not exist|operation not permitted",
    re.IGNORECASE,
)
_REFUSED: Final = re.compile(r"refused|(could not|couldn't|failed to) connect", re.IGNORECASE)
_LOCAL_PORT: Final = re.compile(
    r"(?:localhost|127\.0\.0\.1|::1)[\]\"')]*(?:[:/]|,? port[ =]|, )(\d{4,5})\b"
)
"""Finds the port in texts such as `localhost:5432` or `127.0.0.1, port 5432`."""
_PATH: Final = re.compile(r"(?<![\w./:~-])/[\w.@+-]+(?:/[\w.@+-]+)+")
"""Finds an absolute path of at least two parts."""
_SOCKET: Final = re.compile(r"(?:/[\w.@+-]+)*/(?:\.s\.PGSQL\.(\d{1,5})|[\w.@+-]+\.sock)(?!\w)")
"""Finds the path of a Unix socket, and the port in that of PostgreSQL."""
_NO_SERVER: Final = re.compile(r"no such file|ENOENT|(not|n't|to) connect", re.IGNORECASE)


def refusals_at(gateway: object) -> Refusals | None:
    """Return what the gateway has refused, or None if its seat has no closed sandbox."""
    proxy = getattr(gateway, "proxy", None)
    return proxy.refusals if isinstance(proxy, Tunnels) else None


def explained(job: Job, output: str, hidden: Iterable[Path] = ()) -> str:
    """Return a line for each host, path or port that a command may have failed to reach.

    Hosts are those that the gateway has refused since the last call. Paths and ports are taken from
    the errors in the command's `output`.
    """
    if (refusals := refusals_at(job.gateway)) is None:
        return ""
    note_missing_paths(job, refusals, output, hidden)
    for port in _refused_ports(job, output)[:MAX_PATHS]:
        refusals.local_port(port)
    return refusals.take_unread()


def socket_advice(output: str, hosts: Sequence[str]) -> str:
    """Return what helps a client that has failed on a server's Unix socket, or '' if none has.

    `hosts` are the entries of `network`. No entry there makes such a client work by itself.
    """
    lines = filter(_NO_SERVER.search, output[-SEARCHED_CHARS:].splitlines())
    if (found := next(filter(None, map(_SOCKET.search, lines)), None)) is None:
        return ""
    if re.search("docker|podman", found[0]):
        return (
            "the sandbox has no container engine; start the service outside it, "
            "and add its port to `workspace.network`"
        )
    advice = "the sandbox hides the node's Unix sockets, so give the client a host"
    listed = {one.port for one in forwards_of(hosts)}
    if not found[1]:
        return f"{advice}, whose port must be in `workspace.network`"
    missing = f', and add "localhost:{found[1]}" to `workspace.network`'
    return f"{advice}, as with PGHOST=localhost{'' if int(found[1]) in listed else missing}"


def _refused_ports(job: Job, output: str) -> list[int]:
    """Return the local ports that the output reports as refused, except listed ones.

    Only the output shows them, because the gateway never sees a connection to the sandbox's
    loopback.
    """
    lines = filter(_REFUSED.search, output[-SEARCHED_CHARS:].splitlines())
    own = (line for line in lines if not line.startswith("crewlet: "))
    if not (ports := {int(port) for line in own for port in _LOCAL_PORT.findall(line)}):
        return []
    listed = {one.port for one in forwards_of(job.spec.hosts) if one.is_to_loopback}
    return sorted(port for port in ports - listed if FIRST_PORT <= port < 65536)


def note_missing_paths(
    job: Job, refusals: Refusals, output: str, hidden: Iterable[Path] = ()
) -> None:
    """Add to `refusals` the paths outside the sandbox that the output reports as missing.

    The kernel does not report that a sandbox has hidden a file, so only these errors tell. `hidden`
    paths and the data of nodes are left out, because no key opens them. A Unix socket has its own
    advice.
    """
    if advice := socket_advice(output, job.spec.hosts):
        refusals.socket(advice)
    if not (paths := list(dict.fromkeys(_missing_in(output[-SEARCHED_CHARS:])))):
        return
    if job.agents is None or job.agents.workspaces is None:
        return
    listed = listed_paths(job.spec, job.agents.workspaces.folder)
    others = [*always_there(), *listed, *hidden, *data_of_nodes(job.agents)]
    folders = {
        Path(resolve(one)) for one in others for resolve in (os.path.abspath, os.path.realpath)
    }
    outside = (path for path in paths if folders.isdisjoint((path, *path.parents)))
    # Skip what is probably the path of a URL, such as /api/v1: its top folder does not exist here.
    files = [path for path in outside if os.path.isdir(path.parents[-2])]  # noqa: PTH112
    for path in files[:MAX_PATHS]:
        refusals.path(str(path), exists=os.path.exists(path))  # noqa: PTH110 - it never raises


def _missing_in(output: str) -> Iterator[Path]:
    for line in filter(_MISSING.search, output.splitlines()):
        for found in _PATH.findall(_SOCKET.sub("", line)):
            if len((path := Path(os.path.normpath(found.rstrip(".")))).parts) > 2:
                yield path
