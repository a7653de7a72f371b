"""Reads and edits the files of a checkout. No path leads out of it or into a git folder.

The node does this itself, so it works without a sandbox. No command of the turn runs meanwhile.
"""

import codecs
import os
import stat
from difflib import unified_diff
from pathlib import Path
from typing import Final

from crewlet.agents.calls.masks import MASK_NOTICE
from crewlet.common import disk
from crewlet.common.redaction import HIDDEN, redacted_for_storage
from crewlet.common.wording import counted
from crewlet.features.coding.tools.source_text import SourceText

MAX_FILE_BYTES: Final = 10 * 1024 * 1024
MAX_CHARS: Final = 7500
"""The usual size of a result. It fits one page of the conversation log."""
MAX_READ_CHARS: Final = 30_000
EDITED_CHARS: Final = 1000

HAS_SECRET: Final = f"\n{MASK_NOTICE}"
KEEP_SECRET: Final = (
    f"Nothing was written: {HIDDEN} stands for a hidden secret, which would be lost. "
    "Edit only the text before or after it."
)


class Refusal(Exception):
    """A tool call cannot be carried out. The text tells the model what to do instead."""


class WideText(Refusal):
    """The file is UTF-16 or UTF-32 text, in which a search for UTF-8 bytes finds nothing."""


def inside(root: Path, name: str) -> Path:
    """Return the real path of `name`, after following all links. Raises Refusal."""
    path = Path(os.path.realpath(root / name))
    # After a loop of links, `realpath` leaves the rest of the path unresolved.
    if not path.is_relative_to(root) or any(map(os.path.islink, (path, *path.parents))):
        raise Refusal(
            f"{name} leads out of the checkout. "
            "Give a path relative to its top folder, which is `.`."
        )
    if ".git" in (part.lower() for part in path.relative_to(root).parts):
        raise Refusal(f"{name} belongs to git; use git commands for it.")
    return path


def masked(text: str) -> tuple[str, str]:
    """Return the text without secrets, and a note if it had any."""
    hidden = redacted_for_storage(text)
    return hidden, "" if hidden == text else HAS_SECRET


def read_chars(context_tokens: int) -> int:
    """Return the most characters of one read, for a model with this context size.

    At about four characters for a token, that is a sixteenth of the context, within the limits.
    """
    return min(max(context_tokens // 4, MAX_CHARS), MAX_READ_CHARS)


def read(root: Path, name: str, start: int, end: int = 0, max_chars: int = MAX_CHARS) -> str:
    """Return the lines of a file, or the entries of a folder, from `start` to `end` (0: all)."""
    if 0 < end < start:
        raise Refusal("`end` is the number of the last line, so it cannot be below `start`.")
    path = inside(root, name)
    notes = ""
    if path.is_dir():
        entries = (one for one in path.iterdir() if one.name != ".git")
        lines = sorted(f"{one.name}{'/' * stat.S_ISDIR(one.lstat().st_mode)}\n" for one in entries)
    else:
        source = source_of(root, name)
        text, notes = masked(source.text)
        notes += _encoding_note(source)
        *ended, last = source.with_lf(text).split("\n")
        lines = [f"{line}\n" for line in ended] + ([last] if last else [])
    if start > max(1, len(lines)):
        raise Refusal(f"{name} has only {counted(len(lines), 'line')}; give a lower `start`.")
    shown: list[str] = []
    size = 0
    for line in lines[start - 1 : end or None]:
        if size + len(line) > max_chars and shown:
            break
        size += len(line)
        shown.append(line if size <= max_chars else f"{line[:max_chars]}[this line is cut]\n")
    return _with_line_range(shown, start, len(lines)) + notes or "[empty]"


def _with_line_range(shown: list[str], start: int, total: int) -> str:
    """Join the lines. Unless they are the whole file, say which they are."""
    text = "".join(shown)
    if len(shown) == total:
        return text
    last = start - 1 + len(shown)
    more = f"; read on with start={last + 1}" if last < total else ""
    return text.removesuffix("\n") + f"\n[lines {start} to {last} of {total}{more}]"


def create(root: Path, name: str, text: str) -> str:
    """Write a new file, or fill an empty one."""
    path = inside(root, name)
    if path.is_dir() or name.endswith("/"):
        raise Refusal(f"{name} names a folder. Give a file's path; its folders are made for it.")
    if path.exists() and path.stat().st_size:
        raise Refusal(
            f"{name} exists, and was not changed. Read it, then call workspace_edit with the text "
            "to replace as `old`. To add text, repeat `old` in `new`."
        )
    _write(path, text.encode())
    return f"Created {name} with {counted(len(text.splitlines()), 'line')}."


def edit(root: Path, name: str, old: str, new: str) -> str:
    """Replace the only occurrence of `old`. Without `old`, create the file."""
    if not old:
        return create(root, name, new)
    source = source_of(root, name)
    spans = source.spans(old)
    # The model reads a secret as HIDDEN. Writing that back would destroy the secret.
    names_secret = new.count(HIDDEN) > old.count(HIDDEN) or (HIDDEN in old and not spans)
    if names_secret and redacted_for_storage(source.text) != source.text:
        raise Refusal(KEEP_SECRET)
    if not spans:
        how = "Read the file and copy the text exactly."
        raise Refusal(f"`old` is not in {name}. {how}{_encoding_note(source)}")
    if len(spans) > 1:
        raise Refusal(f"`old` is in {name} more than once. Include more of the lines around it.")
    if source.with_lf(old) == source.with_lf(new):
        raise Refusal("Nothing was changed, because `new` equals `old`. Give the changed text.")
    start, end = spans[0]
    try:
        _write(inside(root, name), source.replaced(start, end, new))
    except UnicodeEncodeError as error:
        refused = f"{name} was not changed: {error.object[error.start]!r} cannot be written"
        if source.is_utf_8:
            raise Refusal(f"{refused} in UTF-8.") from None
        how = "Use ASCII, or convert the file first."
        raise Refusal(f"{refused}, because the file is not UTF-8. {how}") from None
    line = source.with_lf(source.text[:start]).count("\n") + 1
    return f"Edited {name} at line {line}:\n{_changed_lines(source, start, end, new)}"


def _changed_lines(source: SourceText, start: int, end: int, new: str) -> str:
    """Return a short diff of the lines in which `new` replaces the text from `start` to `end`.

    Lines with a secret are not shown. After an edit inside a secret, the rest of it would no longer
    be recognised and masked.
    """
    before = source.with_lf(source.text[:start]).rpartition("\n")[2]
    after = source.with_lf(source.text[end:]).partition("\n")[0]
    was = before + source.with_lf(source.text[start:end]) + after
    if was not in source.with_lf(redacted_for_storage(source.text)):
        return "[these lines have a secret]"
    now = before + source.with_lf(new) + after
    diff = list(unified_diff(was.split("\n"), now.split("\n"), n=0, lineterm=""))[2:]
    text = "\n".join(line for line in diff if not line.startswith("@@"))
    return text if len(text) <= EDITED_CHARS else f"{text[:EDITED_CHARS]}\n[and more]"


def _encoding_note(source: SourceText) -> str:
    if source.is_utf_8:
        return ""
    return "\n[not UTF-8: ? stands for a byte of an unknown encoding; edit only the text around it]"


def source_of(root: Path, name: str) -> SourceText:
    """Read a text file of the checkout. Raises Refusal for any other file, and OSError."""
    path = inside(root, name)
    if not path.exists():
        folder = next(one for one in path.parents if one.is_dir()).relative_to(root)
        raise Refusal(f"{name} does not exist. Read the folder `{folder}` to see what does.")
    found = path.lstat()
    if not stat.S_ISREG(found.st_mode):
        raise Refusal(f"{name} is not a regular file; name a text file.")
    if found.st_size > MAX_FILE_BYTES:
        raise Refusal(f"{name} is larger than {MAX_FILE_BYTES} bytes; search it instead.")
    data = path.read_bytes()
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        raise WideText(f"{name} is UTF-16 or UTF-32; only a command such as iconv can read it.")
    if b"\0" in data[:8000]:
        size = counted(found.st_size, "byte")
        raise Refusal(f"{name} is a binary file of {size}; only a command can work on it.")
    return SourceText.of(data)


def _write(path: Path, data: bytes) -> None:
    """Replace the file in one step, so that a full disk or a crash leaves the old text."""
    if len(data) > MAX_FILE_BYTES:
        raise Refusal(f"A file may have at most {MAX_FILE_BYTES} bytes; split it.")
    path.parent.mkdir(parents=True, exist_ok=True)
    mode = stat.S_IMODE(path.stat().st_mode) if path.exists() else 0o644
    with disk.replacing(path, durable=False) as file:
        file.write(data)
        os.fchmod(file.fileno(), mode)
