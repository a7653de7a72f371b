"""Tells an agent and a person which key opens what a sandboxed process has missed."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from crewlet.agents.gateway.closed_sandbox import data_of_nodes, listed_paths
from crewlet.agents.gateway.refusals import Refusals
from crewlet.agents.gateway.tunnel import Tunnels
from crewlet.agents.job import Job
from crewlet.agents.workspaces.sandbox import always_there

MAX_PATHS: Final = 3
"""Named for one output."""

SEARCHED_CHARS: Final = 16_000
"""Of the end of an output, where its errors are."""

_MISSING: Final = re.compile(
    r"no such file|ENOENT|not found|cannot (find|open)|does not exist|operation not permitted",
    re.IGNORECASE,
)
_PATH: Final = re.compile(r"(?<![\w./:~-])/[\w.@+-]+(?:/[\w.@+-]+)+")


def refusals_at(gateway: object) -> Refusals | None:
    """None for the gateway of a seat without a sandbox."""
    proxy = getattr(gateway, "proxy", None)
    return proxy.refusals if isinstance(proxy, Tunnels) else None


def explained(job: Job, output: str, hidden: Iterable[Path] = ()) -> str:
    """Return a line for each refused host that is news, and for each path that `output` lacks."""
    if (refusals := refusals_at(job.gateway)) is None:
        return ""
    note_missing_paths(job, refusals, output, hidden)
    return refusals.take_unread()


def note_missing_paths(
    job: Job, refusals: Refusals, output: str, hidden: Iterable[Path] = ()
) -> None:
    """The kernel reports no refusal of a file, so the errors in the output stand for it.

    `hidden` paths, like the data of nodes, are those that no key opens."""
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
    # The top folder tells a file from the path of a URL.
    files = [path for path in outside if os.path.isdir(path.parents[-2])]  # noqa: PTH112
    for path in files[:MAX_PATHS]:
        refusals.path(str(path), exists=os.path.exists(path))  # noqa: PTH110 - it never raises


def _missing_in(output: str) -> Iterator[Path]:
    for line in filter(_MISSING.search, output.splitlines()):
        for found in _PATH.findall(line):
            if len((path := Path(os.path.normpath(found.rstrip(".")))).parts) > 2:
                yield path
