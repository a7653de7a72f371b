"""Finds the files of a server's command that its sandbox hides, to explain a failed start."""

import json
import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from crewlet.agents.processes.environment import child_environment
from crewlet.agents.processes.run import run_process
from crewlet.agents.tools.caller import Scope
from crewlet.errors import SeatBlocked

WAIT_S: Final = 10.0
MAX_BYTES: Final = 64 * 1024

_LIST_MISSING: Final = r'for file; do [ -e "$file" ] || printf "%s\0" "$file"; done'


async def fix_for_hidden(command: Sequence[str], scope: Scope) -> str:
    """Return advice on what to add to `workspace.read`, or '' if nothing seems hidden.

    It runs a script in the sandbox that prints which of the command's files it cannot see.
    """
    with suppress(OSError, ValueError, SeatBlocked):
        needed = dict(_needed_by(command))
        argv = scope.confined(["sh", "-c", _LIST_MISSING, "sh", *map(str, needed)])
        variables = child_environment("basic")
        ended = await run_process(argv, variables, Path("/"), timeout_s=WAIT_S, head=MAX_BYTES)
        missing = os.fsdecode(ended.stdout).split("\0")
        if paths := sorted({str(path) for file, path in needed.items() if str(file) in missing}):
            listed = json.dumps(paths, ensure_ascii=False)
            return f"the sandbox hides {listed}; add that to `workspace.read` if agents may read it"
    return ""


def _needed_by(command: Sequence[str]) -> Iterator[tuple[Path, Path]]:
    """Yield each file that the command needs, with the path to allow so that it can run.

    That path is the file's whole virtual environment or `node_modules`, if it is in one.
    """
    absolute = (word for word in command if word.startswith("/"))
    for named in map(Path, filter(os.path.exists, absolute)):
        for file in (named, named.resolve()):
            prefix = file.parent.parent
            if (prefix / "pyvenv.cfg").exists():
                python = (prefix / "bin/python").resolve()
                yield file, prefix
                yield python, python.parent.parent
                break
            modules = (one for one in reversed(file.parents) if one.name == "node_modules")
            yield file, next(modules, file)
