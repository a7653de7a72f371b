"""Makes a private, writable HOME for a user's command or tool server that runs in the sandbox.

The sandbox hides the real home, and many programs fail without one. The new home has links to the
paths that `workspace.read` shows, so `~/fixtures` still works.
"""

import os
import site
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from crewlet.agents.workspaces.sandbox.toolchains import tool_variables
from crewlet.company.sections.workspace import WorkspaceSpec

_XDG_HOME_VARIABLES: Final = tuple(
    f"XDG_{kind}_HOME" for kind in ("CACHE", "CONFIG", "DATA", "STATE")
)
_WRITABLE_FOLDERS: Final = (".cache", ".config")


def with_own_home(
    inherited: Mapping[str, str], spec: WorkspaceSpec, folder: Path, cache: Path | None = None
) -> dict[str, str]:
    """Create a home in `folder`, and return the environment for the command. Raises OSError.

    `folder` must be new and writable. The environment is `inherited`, with HOME and the tools'
    cache folders replaced. PATH is not changed, because the command may need crewlet or the
    programs that are installed beside it.
    """
    home = folder / "home"
    home.mkdir()
    _link(_listed_in_home(spec.read or ()), home)
    tools = tool_variables(spec, home, cache or folder / "cache")
    tools.pop("PATH", None)
    # If `workspace.read` shows something in ~/.cache, such as Playwright's browsers, tools must go
    # on looking there.
    if (home / ".cache").exists():
        del tools["XDG_CACHE_HOME"]
    if options := inherited.get("JAVA_TOOL_OPTIONS"):
        tools["JAVA_TOOL_OPTIONS"] = f"{tools.get('JAVA_TOOL_OPTIONS', '')} {options}"
    # Python finds the packages of `pip install --user` through HOME, which is replaced here.
    if not spec.wrapper and Path(site.getusersitepackages()).is_dir():
        tools["PYTHONUSERBASE"] = site.getuserbase()
    kept = {name: value for name, value in inherited.items() if name not in _XDG_HOME_VARIABLES}
    return {**kept, **tools, "HOME": str(home)}


def _listed_in_home(entries: Iterable[str]) -> Iterator[Path]:
    """Yield the paths to link: those entries of `workspace.read` that lie in the user's home.

    The home itself, ~/.cache and ~/.config are replaced by their contents. A link to one of those
    folders would be read-only, and tools must be able to create files there.
    """
    user = _users_home()
    left = [Path(os.path.normpath(os.path.expanduser(one))) for one in entries]  # noqa: PTH111
    folders_to_expand = (user, *(user / name for name in _WRITABLE_FOLDERS))
    while left:
        if (path := left.pop()) in folders_to_expand:
            with suppress(OSError):
                left += path.iterdir()
        elif path.is_relative_to(user):
            yield path


def _link(paths: Iterable[Path], home: Path) -> None:
    """Create in `home` a link to each path, unless a folder above the path has one.

    A link opens nothing by itself: the sandbox's mounts decide whether its target can be read.
    """
    listed = set(paths)
    for path in listed:
        if listed.isdisjoint(path.parents):
            link = home / path.relative_to(_users_home())
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(path)


def _users_home() -> Path:
    return Path(os.path.expanduser("~"))  # noqa: PTH111 - it never raises
