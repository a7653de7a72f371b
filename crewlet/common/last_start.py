"""Remembers the arguments of a data folder's last `crewlet up --node`.

An error that tells the user how to start the node can then give the right command.
"""

import shlex
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

FILE: Final = "last-start.txt"
MAX_CHARS: Final = 10_000


def remember(data: Path, arguments: Sequence[str]) -> None:
    """Keep the arguments, which are empty for a start without a node file."""
    path = data / FILE
    with suppress(OSError, UnicodeError):  # the file only improves a hint
        path.unlink(missing_ok=True)
        if arguments or was_member(data):
            path.touch(mode=0o600)
            path.write_text(shlex.join(arguments), encoding="utf-8")


def arguments_of(data: Path) -> list[str]:
    """Return what `crewlet up` needs for this folder beside `--data`."""
    with suppress(OSError, ValueError), (data / FILE).open(encoding="utf-8") as file:
        return shlex.split(file.read(MAX_CHARS))
    return ["--node", "NODE.yaml"] if was_member(data) else []


def was_member(data: Path) -> bool:
    """Whether its broker was in a cluster. The folder may have no stored arguments."""
    with suppress(OSError):
        return any(data.glob("*/jetstream/$SYS/_js_")) or any(data.glob("*/member.json"))
    return False
