"""Tries in a seat's sandbox what ordinary tests do."""

import os
import shlex
import sys
from collections.abc import AsyncIterator
from typing import Final

from actors import syscalls
from crewlet.agents.turn_workspace import has_sandbox
from crewlet.company.hosts import LOOPBACK
from crewlet.company.sections.workspace import WorkspaceSpec
from crewlet.features.coding.tools.shell import Shell, output_of
from crewlet.node.doctor.findings import WAIT_S, Finding

_SERVE: Final = """\
import socket
server = socket.create_server(("127.0.0.1", 0))
socket.create_connection(server.getsockname())"""

_PYTHON: Final = os.path.realpath(sys.executable)
_GUIDE: Final = "docs/reference/sandbox.md"


async def try_sandbox(shell: Shell, handle: str, spec: WorkspaceSpec) -> AsyncIterator[Finding]:
    """Yield a warning for each thing that tests often do and the seat's sandbox forbids."""
    if not has_sandbox(spec):
        return
    python = "python3" if spec.wrapper else _PYTHON
    open_ports = f"add {LOOPBACK} to `workspace.network`; that also opens this Mac's other servers"
    tries = {
        "listen on a port": (
            shlex.join([python, "-I", "-S", "-c", _SERVE]),
            open_ports if syscalls.MACOS else _GUIDE,
        ),
        "make a temporary folder": ('folder=$(mktemp -d) && rmdir "$folder"', _GUIDE),
        "list the folder above its own": ("ls ..", _GUIDE),
    }
    for what, (script, fix) in tries.items():
        ended = await shell.run(script, timeout_s=WAIT_S)
        if ended.code != 0:
            error = output_of(ended).rpartition("\n")[2]
            yield Finding("warning", f"sandbox of {handle}", f"a test cannot {what}: {error}", fix)
