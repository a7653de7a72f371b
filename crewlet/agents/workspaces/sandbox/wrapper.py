"""Builds the command line of a `workspace.wrapper`: a user's own sandbox, such as `docker run`."""

import os
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

from crewlet.agents.workspaces.sandbox.confinement import existing
from crewlet.errors import SeatBlocked

_OF_THE_ENGINE: Final = re.compile(
    r"PATH|HOME|USER|DBUS_SESSION_BUS_ADDRESS|(XDG|DOCKER|CONTAINERS?)_\w+"
)
"""The node's variables that a container engine's command needs."""
_OF_THE_NODE: Final = ("PATH", "SHELL", "TMPDIR")
"""Variables that a container does not inherit, because its image has its own values."""

_PLACEHOLDER: Final = re.compile(r"\{(path|mode|folder|uid|gid)\}")


def wrapped(
    argv: Sequence[str],
    *,
    folder: Path,
    writable: Iterable[Path],
    readable: Iterable[Path],
    hidden: Iterable[Path],
) -> list[str]:
    """Return the wrapper's `argv` with placeholders filled in. The sandboxed command follows them.

    A word with `{path}` is repeated for each mount: `-v={path}:{path}:{mode}` may give
    `-v=/src:/src:rw`. The wrapper runs outside the sandbox, so it gets the node's variables that an
    engine needs, and none of the turn's.

    Raises SeatBlocked if a `hidden` path lies inside a mount, or a mount has `:` or `,` in its
    path.
    """
    mounts = dict.fromkeys(existing(readable), "ro") | dict.fromkeys(existing(writable), "rw")
    for secret in existing(hidden):
        if shown := next((path for path in mounts if secret.is_relative_to(path)), None):
            reason = f"a wrapper cannot hide {secret} inside {shown}"
            raise SeatBlocked(reason, fix="list a narrower path in `workspace.read`")
    if odd := next((path for path in mounts if re.search("[:,]", str(path))), None):
        raise SeatBlocked(f"a wrapper cannot mount {odd}", fix="use a path without ':' and ','")
    facts = {"folder": str(folder), "uid": str(os.getuid()), "gid": str(os.getgid())}
    facts_of_mounts = [facts | {"path": str(path), "mode": mounts[path]} for path in sorted(mounts)]
    variables = (f"{name}={v}" for name, v in os.environ.items() if _OF_THE_ENGINE.fullmatch(name))
    filled = (
        _filled(w, one) for w in argv for one in (facts_of_mounts if "{path}" in w else [facts])
    )
    return ["env", "-i", *variables, *filled]


def for_a_container(variables: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in variables.items() if name not in _OF_THE_NODE}


def _filled(word: str, facts: Mapping[str, str]) -> str:
    return _PLACEHOLDER.sub(lambda found: facts.get(found[1], found[0]), word)
