"""`Workspace` describes a turn's git checkout, and what its processes need to use it."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from msgspec import Struct, field


class Workspace(Struct, frozen=True, kw_only=True):
    """An open checkout. `env` has the variables that its processes need, such as the git token.

    `readable` and `writable` are the paths that git needs in a sandbox. `base` is the branch from
    which it started. `notes` says in sentences what a turn must know, such as a force-push.
    Its first `own_notes` lines quote nothing from the repository.
    `cache` is the folder for the downloads of package managers. `stand_ins` has, for paths that
    the sandbox hides, the part of the checkout to show there. `loss` is the note that a power cut
    has taken the edits that were not pushed, or empty. `fetch_env` lets git in the sandbox fetch
    from a repository on this machine, which the sandbox hides.
    """

    path: Path
    branch: str
    env: Mapping[str, str]
    readable: tuple[Path, ...] = ()
    writable: tuple[Path, ...] = ()
    base: str = ""
    notes: str = ""
    own_notes: int = 0
    cache: Path | None = None
    stand_ins: Mapping[Path, Path] = field(default_factory=dict)
    loss: str = ""
    fetch_env: Mapping[str, str] = field(default_factory=dict)

    def __repr__(self) -> str:
        return f"Workspace({str(self.path)!r}, {self.branch!r})"


class Blocker(Struct, frozen=True):
    """An item that the turn's item has waited for, and the branches that may have its work."""

    key: str
    state: str
    branches: tuple[str, ...]
    starts: tuple[str, ...] = ()
    """The commits of the base that its work was given."""

    def tip_in(self, refs: Mapping[str, str]) -> tuple[str, str]:
        """Return the first branch that exists, and its commit. Both are empty if there is none."""
        tips = ((name, refs.get(f"refs/heads/{name}", "")) for name in self.branches)
        return next(((name, commit) for name, commit in tips if commit), ("", ""))
