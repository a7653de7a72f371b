"""Plays one seed in two fresh processes that iterate sets in different orders.

Python fixes the order of a set of texts when a process starts, so two runs in one process cannot
show that a handler depends on it.
"""

import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

import msgspec

VARIABLE: Final = "CREWLET_SIMULATE_REPLAY"
"""Set in the child, so that a module that simulates on import starts no further children."""

_PROGRAM: Final = "from crewlet.testing.simulation import _replay; _replay()"


class Replay(msgspec.Struct, frozen=True, kw_only=True):
    """What a child needs to play the seed.

    `function` names the handler in `module`. With `makes`, it names the `make` of `simulate`, which
    returns a handler and its invariants.
    """

    import_path: Sequence[str]
    module: str
    function: str
    makes: bool
    company: str
    seed: int
    profile: str
    minutes: float
    texts: Sequence[str]


def importable(function: Callable[..., object]) -> tuple[str, str] | None:
    """Return the module and name under which another process finds the function, if any.

    `__main__` is left out, because importing a script would run it again.
    """
    module = getattr(function, "__module__", "")
    name = getattr(function, "__qualname__", "")
    is_importable = (
        module != "__main__" and getattr(sys.modules.get(module), name, None) is function
    )
    return (module, name) if is_importable and VARIABLE not in os.environ else None


def digests(replay: Replay, timeout_s: float) -> list[str] | None:
    """Return the digest of the run in each child, or None if a child could not play it."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="crewlet-")))
        (folder / "replay").write_bytes(msgspec.json.encode(replay))
        children = {}
        for hash_seed in ("1", "2"):
            children[hash_seed] = child = subprocess.Popen(
                [sys.executable, "-c", _PROGRAM],
                env={**os.environ, "PYTHONHASHSEED": hash_seed, VARIABLE: str(folder)},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
            stack.callback(child.wait)
            stack.callback(child.kill)
        try:
            if any(child.wait(timeout_s) for child in children.values()):
                return None
            return [(folder / hash_seed).read_text() for hash_seed in children]
        except subprocess.TimeoutExpired, FileNotFoundError:
            return None


def serve(play: Callable[[Replay], str]) -> None:
    """In the child: read the request, play it, and write the digest."""
    folder = Path(os.environ[VARIABLE])
    replay = msgspec.json.decode((folder / "replay").read_bytes(), type=Replay)
    sys.path[:] = replay.import_path
    (folder / os.environ["PYTHONHASHSEED"]).write_text(play(replay))
