"""Finds the compilers and version managers of the node's user, so that they work in a sandbox.

In a sandbox, HOME is another folder and the user's own home may be hidden. Tools that are installed
there need variables that point to them, and their folders must be shown.
"""

import functools
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from actors import syscalls
from crewlet.agents.workspaces.sandbox import mirrors
from crewlet.agents.workspaces.sandbox.caches import cache_variables
from crewlet.agents.workspaces.sandbox.mirror_settings import use_mirrors
from crewlet.company.hosts import MIRRORS, OPEN
from crewlet.company.sections.workspace import WorkspaceSpec

PROJECT_BIN: Final = ".venv/bin"
"""First on the PATH, so that `python` has the packages that `setup` has installed."""

_ROOTS: Final = {
    "RUSTUP_HOME": ".rustup",
    "PYENV_ROOT": ".pyenv",
    "RBENV_ROOT": ".rbenv",
    "NODENV_ROOT": ".nodenv",
    "GOENV_ROOT": ".goenv",
    "JENV_ROOT": ".jenv",
    "VOLTA_HOME": ".volta",
    "ASDF_DATA_DIR": ".asdf",
    "MISE_DATA_DIR": ".local/share/mise",
    "UV_PYTHON_INSTALL_DIR": ".local/share/uv/python",
    **dict.fromkeys(("JAVA_HOME", "GOROOT", "DOTNET_ROOT"), ""),
}
"""The variable that names a folder of installed tools, and its default below the home."""

_VERSION_VARIABLES: Final = ("RUSTUP_TOOLCHAIN", "PYENV_VERSION", "RBENV_VERSION", "NODENV_VERSION")
"""The variables that choose a version manager's version."""

VARIABLES: Final = (*_ROOTS, *_VERSION_VARIABLES, *mirrors.VARIABLES, *mirrors.FILE_VARIABLES)
"""The node's variables that choose its tools. `crewlet service` passes them on."""

_SDK_MARKERS: Final = ("conda-meta", "include/node", "lib/jvm.cfg", "pkg/tool", "bin/m2.conf")
"""A folder with one of these is an installation: of conda, Node, Java, Go or Maven."""

_UV_PYTHON_HOSTS: Final = frozenset((OPEN, "github.com", "releases.astral.sh", "*.astral.sh"))
"""The entries of `network` with which uv can download a Python."""

_CELLAR: Final = "Cellar"
_HOMEBREW_FOLDERS: Final = (
    *(_CELLAR, "opt", "bin", "lib", "include", "share"),
    *("etc/ca-certificates", "etc/openssl@3"),
)
"""The folders of Homebrew to show. Its programs find their libraries through `lib` and `opt`."""

_PRIVATE_PREFIXES: Final = (".", "conda-meta", "envs", "var")
"""Parts of an installation that begin like this may have the user's data, and stay hidden."""

_ALWAYS_SHOWN: Final = ("/usr/", "/bin/", "/sbin/", "/opt/", "/nix/")


def tool_variables(spec: WorkspaceSpec, home: Path, cache: Path | None) -> dict[str, str]:
    """Return the variables with which tools find their installation, their cache and mirrors."""
    variables = {} if cache is None else cache_variables(cache)
    if MIRRORS in spec.hosts:
        variables |= use_mirrors(home)
    if spec.wrapper:  # an image has its own tools
        return variables
    variables |= {name: str(path) for name, path in _roots().items()}
    variables |= {name: os.environ[name] for name in _VERSION_VARIABLES if name in os.environ}
    variables["PATH"] = search_path()
    if not _UV_PYTHON_HOSTS.intersection(spec.hosts):
        variables["UV_PYTHON_DOWNLOADS"] = "manual"  # uv then names the version to install
    if options := " ".join(_java_options(spec, home, cache)):
        variables["JAVA_TOOL_OPTIONS"] = options
    if (xcode := _xcode()) is not None:
        variables["SDKROOT"] = xcode[1]  # xcrun would set it
    return variables


def _java_options(spec: WorkspaceSpec, home: Path, cache: Path | None) -> Iterator[str]:
    """Yield Java's options for its home and Maven's repository, because Java ignores HOME."""
    shown = [entry.rstrip("/") for entry in spec.read or () if ".m2" in entry]
    if spec.is_closed and not shown:
        yield f'-Duser.home="{home}"'
    has_users_packages = not spec.is_closed or any(not one.endswith(".xml") for one in shown)
    # Maven gets a repository of its own, unless a closed sandbox shows the user's packages and
    # cannot reach a registry to download them.
    if not has_users_packages or not spec.is_closed or "registries" in spec.hosts:
        yield f'-Dmaven.repo.local="{(cache or home) / "maven"}"'


def search_path() -> str:
    """The node's PATH without crewlet's virtual environment, which lacks the project's packages."""
    entries = [entry for entry in os.get_exec_path() if entry.startswith("/")]
    if sys.prefix != sys.base_prefix:
        own = os.path.realpath(Path(sys.prefix, "bin"))
        entries = [entry for entry in entries if os.path.realpath(entry) != own]
        entries.append(str(Path(sys.base_prefix, "bin")))  # it may be the only Python
    if (xcode := _xcode()) is not None and "/usr/bin" in entries:
        at = entries.index("/usr/bin")
        entries[at:at] = xcode[0]
    return os.pathsep.join(dict.fromkeys(entries))


def installed() -> list[Path]:
    """Return the paths that a sandbox must show for the programs on the PATH to work."""
    found = [*_roots().values(), _home() / ".tool-versions"]
    for entry in os.get_exec_path():
        if entry.startswith("/"):
            with suppress(OSError):
                found += _needed_by(folder := Path(entry), folder.stat().st_mtime_ns)
    if (xcode := _xcode()) is not None:
        found += [one for one in Path(xcode[0][0]).parents if one.suffix == ".app"]
    around_home = {_home(), *_home().parents}
    return [path for path in dict.fromkeys(found) if path not in around_home]


def _roots() -> dict[str, Path]:
    """Return the existing folders of `_ROOTS`, by their variable."""
    home = _home()
    named = {
        name: os.environ.get(name) or (default and f"{home}/{default}")
        for name, default in _ROOTS.items()
    }
    # `os.path.isdir` is False for an empty text, which `Path` would take for the current folder.
    return {name: Path(path) for name, path in named.items() if os.path.isdir(path)}  # noqa: PTH112


@functools.lru_cache(maxsize=256)
def _needed_by(folder: Path, changed_ns: int) -> list[Path]:
    """Return the paths that the programs in one folder of the PATH need.

    Links are followed, as pipx and `npm install -g` make them. `changed_ns`, the folder's time, is
    only part of the cache key.
    """
    real = folder.resolve()
    if str(real) in ("/usr/bin", "/usr/sbin", "/bin", "/sbin"):
        return []
    found = list(_installation_of(real))
    with os.scandir(folder) as entries:  # the listing tells the links, without a call for each file
        links = [Path(entry) for entry in entries if entry.is_symlink()]
    for link in links:
        # Homebrew may have thousands of links, and its Cellar is shown as a whole anyway.
        if link.readlink().parts[:2] == ("..", _CELLAR):
            continue
        program = Path(os.path.realpath(link))
        if program.parent != real and shutil.which(program):
            modules = [one for one in program.parents if one.name == "node_modules"]
            found += [real / link.readlink(), *modules[-1:], *_installation_of(program.parent)]
    return [path for path in found if not str(path).startswith(_ALWAYS_SHOWN)]


def _installation_of(folder: Path) -> Iterator[Path]:
    """Yield the parts of the installation that a folder of programs belongs to.

    That may be Homebrew, a virtual environment, a known SDK or a plain prefix with `lib`. For
    `~/bin`, `~/.local/bin` or a repository's `bin` it yields nothing, as the rest is the user's
    own.
    """
    prefix = next((one.parent for one in folder.parents if one.name == _CELLAR), folder.parent)
    if (prefix / _CELLAR).is_dir():
        yield from (prefix / name for name in _HOMEBREW_FOLDERS)
        return
    is_shared = prefix in (_home(), _home() / ".local") or (prefix / ".git").exists()
    if folder.name != "bin" or is_shared:
        return
    if (prefix / "pyvenv.cfg").exists():  # it may have been made in a folder with other files
        yield from (prefix / name for name in ("pyvenv.cfg", "bin", "lib", "lib64", "bin/python"))
        yield (folder / "python").resolve().parent.parent / "lib"
    elif any((prefix / marker).exists() for marker in _SDK_MARKERS):
        yield from (one for one in prefix.iterdir() if not one.name.startswith(_PRIVATE_PREFIXES))
    else:
        yield from (prefix / name for name in ("lib", "lib64", "libexec", "include"))
        for data in prefix.glob("share/*"):  # only a program's own, such as `cmake-3.31`
            if (folder / data.name.partition("-")[0]).is_file():
                yield data


def _home() -> Path:
    return Path(os.path.expanduser("~"))  # noqa: PTH111 - it never raises


def _xcode() -> tuple[list[str], str] | None:
    """Return the folders of Apple's developer tools and their SDK, or None without them.

    The tools in /usr/bin start through xcrun, which writes to a folder that the sandbox blocks.
    """
    xcrun = shutil.which("xcrun") if syscalls.MACOS else None
    return None if xcrun is None else _ask_xcrun(xcrun)


@functools.cache
def _ask_xcrun(xcrun: str) -> tuple[list[str], str] | None:
    def ask(*words: str) -> str:
        done = subprocess.run([xcrun, *words], capture_output=True, timeout=30, check=True)
        return os.fsdecode(done.stdout).strip()

    with suppress(OSError, subprocess.SubprocessError):
        folders = [str(Path(ask("--find", name)).parent) for name in ("git", "cc")]
        return folders, ask("--show-sdk-path")
    return None
