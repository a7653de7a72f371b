"""Starts a server on the port of its last start, because links and open tabs depend on it."""

from contextlib import suppress
from pathlib import Path

from starlette.types import ASGIApp

from crewlet.common import disk
from crewlet.errors import NodeRefused
from crewlet.web.server import WebServer


async def start_on_kept_port(
    server: WebServer, app: ASGIApp, host: str, port: int | None, usual: int, file: Path | None
) -> None:
    """Start on `port`, which is the node file's setting. Raises NodeRefused if that is taken.

    If it is None or 0, try the port that is saved in `file`, then `usual` unless the setting is 0,
    and then any free port. The choice is saved.
    """
    if port:
        await server.start(app, host, port)
        return
    for wanted in filter(None, (_saved_port(file), usual if port is None else 0)):
        with suppress(NodeRefused):
            await server.start(app, host, wanted)
            break
    else:
        await server.start(app, host, 0)
    if file is not None:
        with suppress(OSError), disk.replacing(file, durable=False) as saved:
            saved.write(b"%d" % server.port)


def _saved_port(file: Path | None) -> int:
    """Return the port that the last start has saved, or 0 if none is known."""
    with suppress(OSError, ValueError):
        if file is not None and (port := int(file.read_bytes())) in range(2**16):
            return port
    return 0
