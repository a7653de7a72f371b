"""The process entry point: sets up signals and standard streams, then loads the commands.

Keep this module's imports light, because they run before the signal handlers exist.
"""

import gc
import os
import sys
from typing import NoReturn

from crewlet.agents.mcp_server.address import VARIABLE as MCP_SOCKET
from crewlet.cli.common.early_signals import obey_early, stop_was_asked

LINUX_ONLY = "crewlet: only Linux and macOS are supported; on Windows use a container or WSL 2"


def main() -> NoReturn:
    """The console script `crewlet`."""
    obey_early()
    keep_descriptors()
    if not _is_supported():
        sys.exit(LINUX_ONLY)
    from actors.syscalls import allow_more_open_files  # Windows cannot import it

    allow_more_open_files()
    # Imports make many objects that stay. At the default of 700, each is scanned three times.
    # A node's imports make over 200,000, and one scan of those takes 50 ms.
    gc.set_threshold(500_000)
    if sys.argv[1:] == ["mcp"] and (path := os.environ.get(MCP_SOCKET)):
        from crewlet.cli.seats.mcp_pipe import pipe

        sys.exit(pipe(path))
    try:
        from crewlet.cli.loader import load

        run = load(sys.argv[1:])
        gc.freeze()  # or the collections at the exit scan all that was imported
        sys.exit(stopped if (stopped := stop_was_asked()) is not None else run())
    except Exception:
        # An import may turn the handler's SystemExit into another error.
        if (stopped := stop_was_asked()) is None:
            raise
        sys.exit(stopped)


def _is_supported() -> bool:
    """The admin socket's peer check and the clean-up of child processes need one of these."""
    return sys.platform in ("linux", "darwin")


def keep_descriptors() -> None:
    """Open descriptors 0, 1 and 2 on /dev/null if they are closed.

    Otherwise the first socket would get such a number, and output would be written to its peer.
    """
    for descriptor in (0, 1, 2):
        try:
            os.fstat(descriptor)
        except OSError:
            os.open(os.devnull, os.O_RDWR)
    sys.stdin = sys.stdin or os.fdopen(0, "r", closefd=False)
    sys.stdout = sys.stdout or os.fdopen(1, "w", closefd=False)
    sys.stderr = sys.stderr or os.fdopen(2, "w", closefd=False)
