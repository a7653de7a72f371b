"""Finds what is wrong with a handler's command without running it.

The system's own errors mislead here: a script whose interpreter is missing, or whose first line
ends in a carriage return, is reported as "No such file or directory" with the script's name.
"""

import codecs
import os
import re
import shlex
import shutil
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

from msgspec import Struct

_HEAD_BYTES: Final = 512
_OPERATOR: Final = re.compile(r"\|\|?|\|&|&&?|<|[12&]?>>?|[12]?>&[12]|[12&]?>>?/dev/null")
"""An argument that only a shell would understand, such as `|`, `&&` or `2>&1`."""
_INTERPRETER: Final = re.compile(r"(python|pypy)[\d.]*|node(js)?|(ba|da|z|k)?sh|ruby|perl")
_SHELL: Final = re.compile(r"(ba|da|z|k)?sh")
_FLAG: Final = re.compile(r"-[uBx]+|--")
"""Interpreter options that take no value, so that the next argument is still the script."""

_TO_LF: Final = "convert it to LF line ends, for example with `dos2unix`"


class CommandProblem(Struct, frozen=True):
    """One sentence with the cause and the fix, and how serious it is.

    - `broken`: the command cannot start. A node refuses the company.
    - `missing`: something is absent that may be installed later. A node starts with a warning.
    - `suspect`: the command starts, but probably does not do what was meant. A node warns.
    """

    text: str
    kind: Literal["broken", "missing", "suspect"] = "broken"

    @property
    def cause_and_fix(self) -> tuple[str, str]:
        """The two halves of `text`. The fix may be empty."""
        cause, _, fix = self.text.rpartition(": ")
        return (cause, fix) if cause else (fix, "")


def command_problem(command: Sequence[str], folder: Path | None) -> CommandProblem | None:
    """Return the most serious problem of a command that runs in `folder`, or None."""
    if not command or not command[0] or any("\0" in argument for argument in command):
        return CommandProblem("an argument is empty or holds a NUL byte")
    folder = (folder or Path()).absolute()
    try:
        if not folder.is_dir():
            return CommandProblem(f"the command's folder {folder} does not exist: restore it")
        return _program(command[0], folder) or _script(command, folder) or _shell_syntax(command)
    except OSError as error:
        return CommandProblem(f"{error.filename} cannot be read ({error.strerror})")


def _program(program: str, folder: Path) -> CommandProblem | None:
    """Check the command's first word, which is a path or a name to look up on the PATH."""
    if "/" not in program:
        return _bare_name(program, folder)
    path = folder / program
    if not path.exists():
        if program.startswith(("~", "$")):
            return CommandProblem(_not_expanded(program))
        return CommandProblem(f"{path} does not exist: create it or correct the path")
    if not path.is_file():
        return CommandProblem(f"{path} is a folder or a device: name the program in it")
    if not os.access(path, os.X_OK):
        fix = f"run `chmod +x {shlex.quote(str(path))}`"
        return CommandProblem(f"{path} is not an executable file: {fix}")
    return _first_line(path, folder)


def _bare_name(program: str, folder: Path) -> CommandProblem | None:
    if path := _which(program, folder):
        return _first_line(path, folder)
    if (folder / program).is_file():
        fix = f"write ./{program} for the file in {folder}"
    elif re.match(r"\w+=", program):
        command = f"env {shlex.quote(program)} ..."
        fix = f"no shell runs the command, so write `{command}` to set a variable"
    elif " " in program:
        fix = "make each argument its own list item"
    else:
        fix = "install it or give its full path"
    return CommandProblem(f"the program {program!r} is not on {_the_path()}: {fix}", "missing")


def _the_path() -> str:
    """Return "the PATH (...)" for a message, cut so that the fix after it still fits.

    The value is shown because a service's PATH often differs from that in the operator's shell.
    """
    searched = os.pathsep.join(os.get_exec_path())
    return f"the PATH ({searched if len(searched) <= 250 else searched[:247] + '...'})"


def _which(program: str, folder: Path) -> Path | None:
    """Search the PATH as the command would: relative entries start at its folder."""
    path = os.pathsep.join(str(folder / entry) for entry in os.get_exec_path())
    found = shutil.which(folder / program if "/" in program else program, path=path)
    return Path(found) if found else None


def _first_line(path: Path, folder: Path) -> CommandProblem | None:
    """Check that an executable file is a binary, or a script with a usable `#!` line."""
    head = _head(path)
    if head is None:
        return None
    if head.startswith((codecs.BOM_UTF8, codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return CommandProblem(f"{path} begins with a byte order mark: save it as UTF-8 without BOM")
    if not head.startswith(b"#!"):
        if b"\0" in head:  # a binary
            return None
        return CommandProblem(f"{path} does not begin with `#!`: add a first line like #!/bin/sh")
    line = os.fsdecode(head[2:].partition(b"\n")[0])
    if "\r" in line:
        return CommandProblem(f"the first line of {path} ends in a carriage return: {_TO_LF}")
    return _interpreter(line.split(), path, folder)


def _head(path: Path) -> bytes | None:
    try:
        with path.open("rb") as file:
            return file.read(_HEAD_BYTES)
    except PermissionError:  # a binary may be executable without being readable
        return None


def _interpreter(argv: list[str], path: Path, folder: Path) -> CommandProblem | None:
    """Check that the interpreter exists. `argv` are those after `#!` in the script `path`."""
    if not argv:
        return CommandProblem(f"the first line of {path} names no interpreter after `#!`")
    fix = "install it or change the script's first line"
    if not _which(str(folder / argv[0]), folder):
        return CommandProblem(f"{path} needs the interpreter {argv[0]}, which is missing: {fix}")
    if Path(argv[0]).name != "env":
        return None
    name = next((word for word in argv[1:] if word != "-S"), "")
    if re.fullmatch(r"[\w/][\w./+-]*", name) and not _which(name, folder):
        text = f"{path} needs the interpreter {name}, which is not on {_the_path()}: {fix}"
        return CommandProblem(text, "missing")
    return None


def script_index(command: Sequence[str], folder: Path) -> int:
    """Return the position of an interpreter's script, if that is a file in `folder`; else 0."""
    if _INTERPRETER.fullmatch(Path(command[0]).name):
        for at, word in enumerate(command[1:], 1):
            if word in ("-c", "-m"):
                break
            with suppress(OSError):  # a word may be too long for a file name
                if (folder / word).is_file():
                    return at
    return 0


def _script(command: Sequence[str], folder: Path) -> CommandProblem | None:
    """Check the script in a command such as `python agent.py`."""
    name = Path(command[0]).name
    script = next((word for word in command[1:] if not _FLAG.fullmatch(word)), "-")
    if not _INTERPRETER.fullmatch(name) or script.startswith(("-", "+")):
        return None
    path = folder / script
    if path.is_file() and _SHELL.fullmatch(name):
        if (_head(path) or b"").partition(b"\n")[0].endswith(b"\r"):
            return CommandProblem(f"{path} has CRLF line ends: {_TO_LF}", "suspect")
        return None
    if path.exists() or (name.startswith("node") and Path(f"{path}.js").exists()):
        return None
    if script.startswith(("~", "$")):
        return CommandProblem(_not_expanded(script), "missing")
    if _SHELL.fullmatch(name) and "/" not in script and _which(script, folder):
        return None  # bash also searches the PATH
    text = f"the script {path} does not exist: create it or correct the argument of {name}"
    return CommandProblem(text, "missing")


def _shell_syntax(command: Sequence[str]) -> CommandProblem | None:
    """Find an argument that was written for a shell, although no shell runs the command."""
    for word in command[1:]:
        if _OPERATOR.fullmatch(word):
            text = (
                f"{word!r} is passed to {command[0]} as an argument, because no shell runs the "
                "command: write [sh, -c, '...'] for pipes and redirections"
            )
            return CommandProblem(text, "suspect")
        if word.startswith("~/"):
            return CommandProblem(_not_expanded(word), "suspect")
    return None


def _not_expanded(word: str) -> str:
    return f"{word[0]!r} in {word} is not expanded, because no shell runs it: write the full path"
