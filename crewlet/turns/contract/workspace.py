"""`Workspace` describes a turn's git checkout, and what its processes need to use it."""

from collections.abc import Mapping
from pathlib import Path

from msgspec import Struct, field


class Workspace(Struct, frozen=True, kw_only=True):
    """An open checkout. `env` has the variables that its processes need, such as the git token.

    - `readable` and `writable` are the paths that git needs in a sandbox.
    - `base` is the branch from which `branch` started, such as `main`.
    - `notes` tells the agent what it must know about the checkout, such as a force-push.
    - `own_notes` counts the first lines of `notes` that quote nothing from the repository.
    - `cache` is the folder for the downloads of package managers.
    - `replacement_mounts` maps a path that the sandbox hides to the checkout's part to show there.
    - `loss` tells the agent that a power cut has taken its unpushed edits, or is empty.
    - `fetch_env` has the variables with which git in the sandbox can fetch from a repository on
      this machine, which the sandbox hides.
    - `is_new` is true if the checkout was just made. The second line of `notes` then says so.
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
    replacement_mounts: Mapping[Path, Path] = field(default_factory=dict)
    loss: str = ""
    fetch_env: Mapping[str, str] = field(default_factory=dict)
    is_new: bool = False

    def __repr__(self) -> str:
        return f"Workspace({str(self.path)!r}, {self.branch!r})"


class Blocker(Struct, frozen=True):
    """An item that the turn's item has waited for, and the branches that may have its work."""

    key: str
    state: str
    branches: tuple[str, ...]
    starts: tuple[str, ...] = ()
    """The commits of the base that its checkout was given."""

    def tip_in(self, refs: Mapping[str, str]) -> tuple[str, str]:
        """Return the first branch that exists, and its commit. Both are empty if there is none."""
        tips = ((name, refs.get(f"refs/heads/{name}", "")) for name in self.branches)
        return next(((name, commit) for name, commit in tips if commit), ("", ""))
