"""Parses the start of a git push and the host's report, and builds a refusal. No I/O.

The format is that of gitprotocol-pack(5). Each packet begins with its length in four hex digits,
and `0000` ends a list. A push begins with one command for each ref: `OLD-ID NEW-ID REF`. With the
capability `side-band`, the report is wrapped in further packets, whose first byte is 1 for the
report itself and 2 for messages to the user.
"""

import re
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct

from crewlet.agents.processes.stderr import printable
from crewlet.agents.workspaces.git import message_of

MAX_COMMANDS_BYTES: Final = 256 * 1024

_FLUSH: Final = b"0000"
_BAND_BYTES: Final = 995
_SIZE: Final = re.compile(rb"[0-9a-fA-F]{4}")
_ID: Final = rb"(?:[0-9a-f]{40}|[0-9a-f]{64})"
_COMMAND: Final = re.compile(_ID + b" " + _ID + rb" ([^\0- \x7f]+)(?:\0([^\0\n]*))?\n?")
"""One command. Group 1 is the ref, and group 2 the capabilities that may follow a NUL."""
_SHALLOW: Final = re.compile(b"shallow " + _ID + b"\n?")


class Push(Struct, frozen=True):
    refs: tuple[str, ...]
    capabilities: frozenset[bytes]


def read_push(start: bytes) -> Push | None:
    """Parse the commands at the start of a push. Return None if more bytes are needed.

    Raises ValueError for anything but plain commands, such as a signed push.
    """
    refs: list[str] = []
    capabilities: set[bytes] = set()
    at = 0
    while (size := start[at : at + 4]) != _FLUSH:
        if len(size) < 4:
            return None
        if _SIZE.fullmatch(size) is None or int(size, 16) <= 4:
            raise ValueError("it is not in git's format")
        if (end := at + int(size, 16)) > MAX_COMMANDS_BYTES:
            raise ValueError("it names too many refs")
        if end > len(start):
            return None
        line = start[at + 4 : end]
        at = end
        if command := _COMMAND.fullmatch(line):
            refs.append(command[1].decode(errors="surrogateescape"))
            capabilities.update((command[2] or b"").split())
        elif _SHALLOW.fullmatch(line) is None:
            raise ValueError("it is signed, or not in git's format")
    return Push(tuple(refs), frozenset(capabilities))


def refusal_of(push: Push, reasons: Mapping[str, str]) -> bytes:
    """Return a report that refuses every ref. Git prints each reason beside its ref."""
    lines = (f"ng {ref} {reasons.get(ref, 'another ref was refused')}\n" for ref in push.refs)
    encoded = (line.encode(errors="surrogateescape") for line in ("unpack ok\n", *lines))
    report = b"".join(map(_packet, encoded)) + _FLUSH
    if push.capabilities.isdisjoint((b"side-band", b"side-band-64k")):
        return report
    parts = (report[at : at + _BAND_BYTES] for at in range(0, len(report), _BAND_BYTES))
    return b"".join(_packet(b"\1" + part) for part in parts) + _FLUSH


def results_in(report: bytes, push: Push) -> dict[str, str]:
    """For each ref of the push, why the host's report refuses it; '' if it was accepted."""
    remote_output = b""
    if not push.capabilities.isdisjoint((b"side-band", b"side-band-64k")):
        remote_output = b"".join(part[1:] for part in _packets(report) if part.startswith(b"\2"))
        report = b"".join(part[1:] for part in _packets(report) if part.startswith(b"\1"))
    message = message_of(map(printable, remote_output.decode(errors="replace").splitlines()))
    results = dict.fromkeys(push.refs, "the git host did not confirm it")
    for line in _packets(report):
        word, _, rest = line.decode(errors="surrogateescape").strip().partition(" ")
        ref, _, reason = rest.partition(" ")
        if ref in results and word in ("ok", "ng"):
            results[ref] = "" if word == "ok" else f"{reason}\n{message}".strip() or "refused"
    return results


def _packets(data: bytes) -> Iterator[bytes]:
    at = 0
    while _SIZE.fullmatch(size := data[at : at + 4]):
        yield data[at + 4 : at + int(size, 16)]
        at += max(4, int(size, 16))


def _packet(data: bytes) -> bytes:
    return b"%04x" % (len(data) + 4) + data
