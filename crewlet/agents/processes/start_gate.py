"""Holds a new process back until its `GroupGuard` knows the process group.

The guard kills that group if the node dies. Without this gate, a node that dies just after a start
would leave the program running unguarded.

The node starts a small wrapper, which reads one line from stdin and then replaces itself with the
program. If the node dies before it has sent the line, stdin closes and the program never runs.
"""

import errno
import os
import re
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

OPEN: Final = b"\n"
"""Write this to the process's stdin after `GroupGuard.watch`."""

_SHELL: Final = "/bin/sh"
_NAME: Final = "crewlet-start"
_HEAD_BYTES: Final = 256
_NATIVE: Final = (b"#!", b"\x7fELF", b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")
"""The first bytes of a file that the kernel can run: a script, ELF, or Mach-O."""

_SET_BY_SHELL: Final = ("PWD", "OLDPWD", "SHLVL")
"""Variables that a shell overwrites. The wrapper gets their values as arguments to restore."""

_KEPT_BY_SHELL: Final = re.compile(
    r"(?!(IFS|OPTIND|PPID|PS[124]|LINENO|RANDOM|SHELLOPTS|BASHOPTS|crewlet_gate)$)[A-Za-z_]\w*",
    re.ASCII,
)
"""Matches the name of a variable that a shell passes on. Any other needs the Python wrapper."""

# The wrapper in Python. It is slower than the shell, but it passes on any variable and never reads
# a binary as a script.
_PYTHON: Final = f"""
import os, sys, _signal as signal
if not os.read(0, 1):
    sys.exit(1)
for number in (signal.SIGPIPE, signal.SIGXFSZ):
    signal.signal(number, signal.SIG_DFL)
_, locale, *argv = sys.argv
os.environ.pop("LC_CTYPE", None)
if locale:
    os.environ["LC_CTYPE"] = locale[1:]
try:
    os.execvp(argv[0], argv)
except OSError as error:
    print("{_NAME}:", error.strerror, file=sys.stderr)
    sys.exit(126)
"""


def gated(argv: Sequence[str], environment: Mapping[str, str], folder: Path | None) -> list[str]:
    """Return the arguments that run `argv` after OPEN, with the same pid and environment.

    If the program is missing, is not executable or has a bad `#!` line, this raises the OSError
    that a direct start would.
    """
    head = _head(_find(argv[0], environment, folder or Path()))
    if head is not None:
        _check_script(argv[0], head, folder or Path())
    # The faster shell wrapper is used only where it changes nothing. A shell would read an unknown
    # file as a script, take a leading `-` for an option, and drop or overwrite some variables.
    if (
        (head is None or head.startswith(_NATIVE))
        and not argv[0].startswith("-")
        and all(map(_KEPT_BY_SHELL.fullmatch, environment))
        and os.access(_SHELL, os.X_OK)
    ):
        return _by_shell(argv, environment)
    # Python may set LC_CTYPE, so the wrapper restores it. The `=` tells an empty value from none.
    locale = f"={environment['LC_CTYPE']}" if "LC_CTYPE" in environment else ""
    return [sys.executable, "-I", "-S", "-c", _PYTHON, locale, *argv]


def start_error(program: str, exit_code: int | None, last_stderr_line: str) -> OSError | None:
    """Return the error if the wrapper could not run the program, as for another CPU's binary."""
    if exit_code not in (126, 127) or not last_stderr_line.startswith(f"{_NAME}:"):
        return None
    text = last_stderr_line.rpartition(": ")[2]
    known = (number for number in errno.errorcode if os.strerror(number) == text)
    return _error(next(known, errno.ENOENT if exit_code == 127 else errno.ENOEXEC), program)


def _by_shell(argv: Sequence[str], environment: Mapping[str, str]) -> list[str]:
    steps = ["read -r crewlet_gate || exit"]
    for name in _SET_BY_SHELL:
        steps.append(f'export {name}="$1"; shift' if name in environment else f"unset {name}")
    values = [environment[name] for name in _SET_BY_SHELL if name in environment]
    return [_SHELL, "-c", "; ".join([*steps, 'exec "$@"']), _NAME, *values, *argv]


def _find(program: str, environment: Mapping[str, str], folder: Path) -> Path:
    """Find the program as `execvp` would, starting in `folder`. Raises OSError."""
    number = errno.ENOENT
    for entry in [""] if "/" in program else os.get_exec_path(environment):
        path = os.path.join(folder, entry, program)  # noqa: PTH118 - a `Path` for each is slow
        if os.access(path, os.F_OK):
            if Path(path).is_file() and os.access(path, os.X_OK):
                return Path(path)
            number = errno.EACCES
    raise _error(number, program)


def _head(path: Path) -> bytes | None:
    try:
        with path.open("rb", buffering=0) as file:
            return file.read(_HEAD_BYTES)
    except PermissionError:  # a binary may be executable without being readable
        return None


def _check_script(program: str, head: bytes, folder: Path) -> None:
    """Raise OSError if the program is a script without a working `#!` line.

    The wrapper's shell would otherwise run such a file as a shell script.
    """
    if b"\0" in head and not head.startswith(b"#!"):
        return
    named = re.match(rb"#![ \t]*([^ \t\n\0]+)", head)
    if named is None:
        raise _error(errno.ENOEXEC, program)
    interpreter = folder / os.fsdecode(named[1])
    if not os.access(interpreter, os.X_OK):
        raise _error(errno.EACCES if interpreter.exists() else errno.ENOENT, program)


def _error(number: int, program: str) -> OSError:
    return OSError(number, os.strerror(number), program)
