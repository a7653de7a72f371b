"""Stands in for macOS's `sandbox-exec`, and enforces a profile's folders and ports by Landlock.

It cannot tell hosts apart, and a folder that may be listed lets those below it be listed too.
"""

import ctypes
import os
import re
import struct
import sys
from contextlib import suppress
from pathlib import Path

CREATE_RULESET, ADD_RULE, RESTRICT_SELF = 444, 445, 446
NO_NEW_PRIVS = 38
ALL_FILES = 2**15 - 1
LIST = 0b1000
READ = 0b1101
OF_A_FILE = 0b100_0000_0000_0111
BIND, CONNECT = 1, 2
OF_LINUX = {"/etc": READ, "/proc": READ, "/sys": READ, "/dev": ALL_FILES}
"""Its programs need these as those of macOS need /System."""

libc = ctypes.CDLL(None)


def is_possible():
    return sys.platform == "linux" and libc.syscall(CREATE_RULESET, None, 0, 1) >= 4


def folders(profile, parameters, operation):
    """Landlock only allows, so a folder with a refused part is replaced by its other parts."""
    found = re.findall(rf'\((\w+) {operation}\* \(subpath \(param "(\w+)"', profile)
    rules = [(Path(parameters[name]), verdict) for verdict, name in found]
    left = [path for path, _ in rules]
    while left:
        path = left.pop()
        if [verdict for one, verdict in rules if path.is_relative_to(one)][-1] == "deny":
            continue
        if any(verdict == "deny" and path in one.parents for one, verdict in rules):
            left += [one for one in path.iterdir() if not one.is_symlink()]
        else:
            yield path


def ports(profile, side):
    allowed = set()
    for verdict, port in re.findall(
        rf'\((\w+) [\w -]+ \({side} ip "(?:localhost|\*):(.+?)"', profile
    ):
        named = range(65536) if port == "*" else [int(port)]
        (allowed.update if verdict == "allow" else allowed.difference_update)(named)
    return allowed


def confine(profile, parameters):
    allowed = {BIND: ports(profile, "local"), CONNECT: ports(profile, "remote")}
    # A rule for each port would outlast the node's first try of the sandbox on a busy machine.
    limited = {right: found for right, found in allowed.items() if len(found) < 65536}
    ruleset = libc.syscall(CREATE_RULESET, struct.pack("QQ", ALL_FILES, sum(limited)), 16, 0)
    listed = re.findall(r'allow file-read\* \(literal \(param "(\w+)"', profile)
    rights = [*OF_LINUX.items(), *((parameters[name], LIST) for name in listed)]
    rights += [(path, READ) for path in folders(profile, parameters, "file-read")]
    rights += [(path, ALL_FILES - READ) for path in folders(profile, parameters, "file-write")]
    for path, right in rights:
        with suppress(OSError):
            opened = os.open(path, os.O_PATH)
            rule = struct.pack("=Qi", right if Path(path).is_dir() else right & OF_A_FILE, opened)
            libc.syscall(ADD_RULE, ruleset, 1, rule, 0)
    for right, found in limited.items():
        for port in found:
            libc.syscall(ADD_RULE, ruleset, 2, struct.pack("QQ", right, port), 0)
    libc.prctl(NO_NEW_PRIVS, 1, 0, 0, 0)
    assert libc.syscall(RESTRICT_SELF, ruleset, 0) == 0


def main(words):
    at = words.index("-p")
    assert set(words[:at:2]) == {"-D"}
    assert words[at + 2] == "--"
    confine(words[at + 1], dict(word.split("=", 1) for word in words[1:at:2]))
    os.execvp(words[at + 3], words[at + 3 :])


if __name__ == "__main__":
    main(sys.argv[1:])
