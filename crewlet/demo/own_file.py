"""The demo's company file. It is in the data folder, so that the dashboard's changes last."""

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from crewlet.common import disk
from crewlet.demo import relay

FILE: Final = "demo-company.yaml"


def prepare(data: Path, *, has_logs: bool, quiet: bool) -> str:
    """Set the demo's environment variables, and return the text of its company file.

    A file that the user has changed is returned as it is. Without `has_logs`, the broker cannot
    keep a tracker or pages, so those keys are left out. A new `quiet` demo has no seat for code.
    """
    from crewlet.demo import coding  # it imports httpx2

    os.environ.update(relay.variables(data))  # changes and `apply` read the environment too
    plain = relay.COMPANY.read_text(encoding="utf-8")
    without_logs = re.sub(r"(?m)^ *(project|space): .*\n", "", plain)
    with_coder = coding.with_coder(plain, data)
    with suppress(FileNotFoundError, NotADirectoryError):
        text = (data / FILE).read_text(encoding="utf-8")
        if text not in (plain, without_logs, with_coder):
            return text
    if not has_logs:
        return without_logs
    return plain if quiet and not os.path.lexists(data / relay.BOARD) else with_coder


def save(data: Path, text: str) -> None:
    """Write the file. Call it once the node holds the folder, so a refused demo leaves none."""
    with disk.replacing(data / FILE) as file:
        file.write(text.encode())
