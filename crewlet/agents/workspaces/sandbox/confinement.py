"""Confines a process to a few writable folders: with `bwrap`, or on macOS `sandbox-exec`."""

import functools
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import structlog

from actors import syscalls
from crewlet.agents.processes.environment import absolute_path
from crewlet.agents.workspaces.sandbox import seatbelt, toolchains
from crewlet.common import network
from crewlet.errors import SeatBlocked

_TMP: Final = "/tmp"  # noqa: S108 - the mount point of a private folder
_SHM: Final = "/dev/shm"  # noqa: S108

HOSTS_FILE: Final = Path("/etc/hosts")

SANDBOX_VARIABLE: Final = "CREWLET_SANDBOX"
"""Set in the sandbox. Every node knows a sandboxed caller by this argument of its ancestor."""

_ISOLATION: Final = (
    *("--dev", "/dev", "--proc", "/proc"),
    *("--unshare-pid", "--unshare-ipc", "--unshare-net", "--cap-drop", "ALL", "--die-with-parent"),
)
"""No `--new-session`: the node signals and recognises a turn by its process group."""

_EVERYTHING: Final = ("--ro-bind", "/", "/")
_SYSTEM: Final = ("bin", "etc", "lib", "lib32", "lib64", "nix", "opt", "sbin", "sys", "usr")

_REMEDIES: Final = {
    "missing": "install bubblewrap",
    "refused": (
        "let bubblewrap create user namespaces and mount /proc: in a container by its security"
        " options, on Ubuntu 24.04 by an AppArmor profile (both are in docs/guide/deploying.md)"
    ),
    "macos": "start the node outside any other sandbox",
}

log = structlog.get_logger(__name__)


def require(otherwise: str = "") -> None:
    """Raise SeatBlocked if this machine has no sandbox.

    `otherwise` is added to the advice: the edit of the company file with which none is needed.
    """
    if not (problem := why_unavailable()):
        return
    fix = _REMEDIES[
        "macos" if syscalls.MACOS else "refused" if shutil.which("bwrap") else "missing"
    ]
    if otherwise:
        fix += f"; or, to give agents all files and the network of the node's user, {otherwise}"
    raise SeatBlocked(f"the sandbox is required, but {problem}", fix=fix)


def why_unavailable() -> str:
    """Say why this machine has no sandbox; empty if it has one."""
    return _problem(seatbelt.PROGRAM if syscalls.MACOS else shutil.which("bwrap"))


def _socket_folders() -> list[Path]:
    """Return the folders with sockets that the sandbox must hide.

    The session bus in the runtime folder could start programs outside the sandbox. Sockets in /run,
    such as Docker's, would be a way to the network.
    """
    runtime = Path(os.environ.get("XDG_RUNTIME_DIR") or "/")
    return [runtime, Path(f"/run/user/{os.getuid()}"), Path("/run")]


def confined(
    argv: Sequence[str],
    *,
    writable: Iterable[Path],
    readable: Iterable[Path],
    hidden: Iterable[Path],
    hidden_by_default: Iterable[Path] = (),
    ports: Sequence[int] = (),
    hosts: Path | None = None,
    all_loopback_except: Collection[int] | None = None,
    tmpfs_mb: int = 0,
    replacement_mounts: Mapping[Path, Path] | None = None,
) -> list[str]:
    """Return the command line that runs `argv` in the sandbox. Raises SeatBlocked.

    It sees the system, the installation and the `readable` paths, and writes only `writable` and a
    private /tmp. Its network is a loopback of its own. Of nested paths, the innermost decides.
    - `hidden`: folders that appear empty, and files that cannot be opened, even inside `readable`.
    - `hidden_by_default`: folders that appear empty, but for installed tools and `readable` paths.
    - `ports`: on macOS, the node's ports that it may reach.
    - `all_loopback_except`: on macOS, it may use all of loopback except these ports.
    - `tmpfs_mb`: the size of each folder in memory.
    - `hosts`: on Linux, the file that becomes its /etc/hosts.
    - `replacement_mounts`: on Linux, for a hidden path, another path to show in its place. No
      running process may be able to replace that other path.
    """
    require()
    readable = list(readable)
    writable = list(writable)
    tools = _tools()
    temporary = existing([Path(_TMP), Path(tempfile.gettempdir())])
    all_hidden = existing([*hidden, *_socket_folders()]) - temporary
    shown, masked = _shown_and_masked(
        existing(readable), tools, temporary, all_hidden, hidden_by_default
    )
    masked |= _within(all_hidden, existing(writable))
    if syscalls.MACOS:
        access: dict[Path, seatbelt.Access] = dict.fromkeys([*_system_folders(), *shown], "read")
        access |= dict.fromkeys(existing(writable), "write")
        access |= dict.fromkeys(temporary | masked, "none")
        return seatbelt.command(
            argv,
            access,
            ports=ports,
            variable=SANDBOX_VARIABLE,
            all_loopback_except=all_loopback_except,
        )
    mounts: dict[Path, tuple[str, ...]] = {path: ("--ro-bind", str(path)) for path in shown}
    mounts |= {path: ("--bind", str(path)) for path in existing(writable)}
    empty = set(filter(os.path.isdir, masked))
    mounts |= dict.fromkeys(temporary | empty, ("--tmpfs",))
    mounts |= dict.fromkeys(masked - empty, ("--ro-bind", os.devnull))
    for path, other in _safe_replacements(replacement_mounts or {}, all_hidden, mounts).items():
        mounts[path] = ("--ro-bind", str(other))
        empty.discard(path)
    if hosts is not None:
        mounts |= dict.fromkeys(existing([HOSTS_FILE]), ("--ro-bind", str(hosts)))
    words = [shutil.which("bwrap") or "bwrap", *_system(), *_ISOLATION]
    words += ["--setenv", "TMPDIR", _TMP, "--setenv", SANDBOX_VARIABLE, "1"]
    size = ["--size", str(tmpfs_mb * 2**20)] if tmpfs_mb and _limits_tmpfs(words[0]) else []
    if size:  # `--dev` takes no size
        words += [*size, "--tmpfs", _SHM]
        empty.add(Path("/dev"))
    for path in _needed(mounts):
        words += size if path in temporary else []
        words += [*mounts[path], str(path)]
    words += _links_to([*readable, *writable, *tools], mounts)
    for path in [*sorted(empty), Path("/")]:
        words += ["--remount-ro", str(path)]
    return _joined(words, argv)


def always_there() -> list[Path]:
    """The folders that each sandbox shows, or has of its own."""
    own = map(Path, (_TMP, tempfile.gettempdir(), "/dev", "/proc", sys.prefix, sys.base_prefix))
    found = [*_system_folders(), *_tools(), *_packages(), *_socket_folders(), *own]
    return [path for path in found if path != Path("/")]


def _tools() -> list[Path]:
    return [*_on_path(), *toolchains.installed(), *network.trust_paths()]


def _joined(words: Sequence[str], argv: Sequence[str]) -> list[str]:
    """Append the command to the `words` that start `bwrap`."""
    if "=" in argv[0] or not _env_sets_signals():
        return [*words, "--", *argv]
    # SIGTERM would end bwrap, and with it the command before its time to clean up.
    env = shutil.which("env", path=absolute_path()) or "env"  # this one runs unconfined
    return [env, "--ignore-signal=TERM", *words, "--", "env", "--default-signal=TERM", *argv]


def _shown_and_masked(
    readable: set[Path],
    tools: Iterable[Path],
    temporary: set[Path],
    hidden: set[Path],
    hidden_by_default: Iterable[Path],
) -> tuple[set[Path], set[Path]]:
    """Return the paths to show read-only, and the hidden paths that need an empty mount over them.

    A hidden path needs that only if it lies inside a shown folder. Any other is simply not mounted.
    """
    installed = existing([*tools, Path(sys.prefix), Path(sys.base_prefix), *_packages()])
    installed -= _within(installed, hidden)
    still_hidden = existing(hidden_by_default) - temporary
    still_hidden -= _within(still_hidden, readable)
    resolver = existing([Path("/etc/resolv.conf")])  # often a link into /run
    shown = readable | resolver | (installed - still_hidden)
    return shown, _within(hidden | still_hidden, [*shown, *_system_folders()])


def _safe_replacements(
    replacements: Mapping[Path, Path], hidden: set[Path], mounts: Collection[Path]
) -> dict[Path, Path]:
    """Return the replacements that can be mounted safely.

    `bwrap` would follow a link out of the sandbox, and cannot add a mount inside a replacement.
    """
    return {
        path: other
        for path, other in replacements.items()
        if path in hidden
        and existing([other]) == {other}
        and other.is_dir() == path.is_dir()
        and _within(mounts, [path]) <= {path}
    }


def _within(paths: Iterable[Path], folders: Iterable[Path]) -> set[Path]:
    """Return the `paths` that lie in one of `folders`. `is_relative_to` would be too slow."""
    starts = tuple(f"{folder}/" for folder in folders)
    return {path for path in paths if f"{path}/".startswith(starts)}


def _needed(mounts: Mapping[Path, tuple[str, ...]]) -> Iterator[Path]:
    """Yield the paths to mount, outer ones first.

    A read-only path inside a read-only mount is left out, because each mount takes time.
    """
    read_only = dict.fromkeys(map(str, _system_folders()), True)
    for path in sorted(mounts, key=lambda one: one.parts):  # a folder sorts before its contents
        name = str(path)
        is_shown = next((read_only[one] for one in _parents(name) if one in read_only), False)
        read_only[name] = mounts[path] == ("--ro-bind", name)
        if not (is_shown and read_only[name]):
            yield path


def _parents(name: str) -> Iterator[str]:
    """Like `Path.parents` without the root, but faster: each command needs hundreds of calls."""
    while name := name.rpartition("/")[0]:
        yield name


@functools.lru_cache(maxsize=1024)
def _path(name: str) -> Path:
    """A cached `Path`. The same names come up for each command, and parsing them is slow."""
    return Path(name)


def _system_folders() -> list[Path]:
    names = seatbelt.SYSTEM if syscalls.MACOS else (f"/{name}" for name in _SYSTEM)
    return list(map(_path, names))


def _system() -> list[str]:
    """Return the `bwrap` options that show the system's folders read-only."""
    words: list[str] = []
    for path in _system_folders():
        if path.is_symlink():
            words += ["--symlink", str(path.readlink()), str(path)]
        elif path.exists():
            words += ["--ro-bind", str(path), str(path)]
    return words


def _links_to(paths: Iterable[Path], mounts: Mapping[Path, tuple[str, ...]]) -> list[str]:
    """Return the `bwrap` options that recreate the symbolic links leading to `paths`.

    Mounts are made at real paths, so the links would otherwise be missing.
    """
    links: dict[Path, Path] = {}
    left = [str(path.absolute()) for path in filter(os.path.exists, paths)]
    seen = {""}
    while left:
        if (step := left.pop()) in seen:
            continue
        seen.add(step)
        left.append(step.rpartition("/")[0])
        if os.path.islink(step):  # noqa: PTH114 - it never raises
            link = _path(step).parent.resolve() / _path(step).name
            links[link] = link.readlink()
            left.append(str(link.parent / links[link]))
    words: list[str] = []
    for link, target in links.items():
        inside = next((mounts[folder] for folder in link.parents if folder in mounts), None)
        # A link is missing only if its folder is an empty tmpfs, or is not shown at all.
        if inside == ("--tmpfs",) or (inside is None and link.parts[1] not in _SYSTEM):
            words += ["--symlink", str(target), str(link)]
    return words


def existing(paths: Iterable[Path]) -> set[Path]:
    """Return the real paths of those that exist, except the root."""
    found = filter(os.path.exists, set(paths))  # it never raises, even without access
    known = {"": ""}
    return {_path(real) for path in found if (real := _real(str(path.absolute()), known))}


def _real(name: str, known: dict[str, str]) -> str:
    """Like `realpath`, with '' for the root. It looks at each of the `known` folders only once."""
    if name not in known:
        folder, _, last = name.rpartition("/")
        if last in ("", "..") or os.path.islink(name):  # noqa: PTH114
            known[name] = os.path.realpath(name).rstrip("/")
        else:
            known[name] = f"{_real(folder, known)}/{last}"
    return known[name]


def _on_path() -> list[Path]:
    """Return the PATH's folders, and the library folders beside each `bin` (as in nvm, conda)."""
    folders = [_path(entry) for entry in os.get_exec_path() if entry.startswith("/")]
    prefixes = [str(one).removesuffix("bin") for one in folders if one.name == "bin"]
    return folders + [_path(one + name) for one in prefixes for name in ("lib", "lib64", "libexec")]


def _packages() -> list[Path]:
    """Return crewlet's package folders. Their parent may hold other files in a source checkout."""
    return [Path(__file__).parents[4] / name for name in ("crewlet", "actors")]


@functools.cache
def _problem(program: str | None) -> str:
    """Return why there is no sandbox on this machine, or ''. It is tried and logged once."""
    problem = "bwrap is not on the PATH"
    if program is not None:
        probe = seatbelt.probe() if syscalls.MACOS else [program, *_EVERYTHING, *_ISOLATION, "true"]
        error = _error_of(probe)
        problem = error and f"{Path(program).name} does not work here ({error})"
    if problem:
        log.warning("sandbox_unavailable", reason=problem)
    return problem


@functools.cache
def _limits_tmpfs(bwrap: str) -> bool:
    """Whether this `bwrap` has the option `--size`. Older ones lack it."""
    return not _error_of([bwrap, "--size", "1", "--tmpfs", _TMP, "--version"])


@functools.cache
def _env_sets_signals() -> bool:
    return not _error_of(["env", "--default-signal=TERM", "true"])


def _error_of(argv: Sequence[str]) -> str:
    """Run a trial command, and return its error text, or '' if it succeeds."""
    try:
        done = subprocess.run(
            argv, stdin=subprocess.DEVNULL, capture_output=True, timeout=5, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        # Not cached as "no sandbox": a busy machine must not switch it off.
        raise SeatBlocked(f"cannot try the sandbox: {type(error).__name__}") from error
    stderr = done.stderr.decode("utf-8", "replace").strip()[:200]
    return (stderr or f"exit {done.returncode}") if done.returncode else ""
