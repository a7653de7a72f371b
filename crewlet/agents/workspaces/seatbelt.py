"""Builds the `sandbox-exec` command line, the sandbox of macOS.

Its profile allows or refuses; it has no mounts and no network of its own. Paths are parameters, so
no file name becomes a part of the profile's text. Of the rules that match, the last one decides.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, Literal

Access = Literal["none", "read", "write"]

PROGRAM = "/usr/bin/sandbox-exec"

SYSTEM: Final = (
    *("/bin", "/sbin", "/usr", "/opt", "/nix", "/System/Library", "/System/Cryptexes"),
    *("/System/Volumes/Preboot/Cryptexes", "/Library/Apple", "/Library/Developer"),
    *("/Library/Frameworks", "/Applications/Xcode.app", "/private/etc", "/private/var/select"),
    *("/private/var/db/dyld", "/private/var/db/timezone"),
)
"""What a closed sandbox shows. Not all of /System, which leads to the users' files too."""

_BASE: Final = """\
(version 1)
(deny default)
(allow process-exec process-fork pseudo-tty ipc-posix-sem file-read-metadata mach-host*)
(allow ipc-posix-shm)
(allow signal process-info* (target same-sandbox))
(allow sysctl-read (sysctl-name-prefix "hw.") (sysctl-name-prefix "machdep.cpu.")
  (sysctl-name-prefix "kern.os") (sysctl-name-prefix "kern.max") (sysctl-name "kern.argmax")
  (sysctl-name "kern.hostname") (sysctl-name "kern.version") (sysctl-name "kern.usrstack64")
  (sysctl-name "vm.loadavg"))
(allow mach-lookup (global-name "com.apple.system.opendirectoryd.libinfo")
  (global-name "com.apple.trustd.agent") (global-name "com.apple.bsd.dirhelper")
  (global-name "com.apple.logd") (global-name "com.apple.system.logger")
  (global-name "com.apple.system.notification_center"))
(allow system-socket (socket-domain AF_UNIX))
(allow file-read* (literal "/") (literal "/dev/random") (literal "/dev/urandom"))
(allow file-read* file-write* file-ioctl (literal "/dev/null") (literal "/dev/zero")
  (literal "/dev/ptmx") (subpath "/dev/fd"))"""

_ONLINE: Final = """\
(allow network-outbound (remote ip "*:*"))
(allow network-bind network-inbound (local ip "*:*"))
(allow network-outbound (remote unix-socket (path-literal "/private/var/run/mDNSResponder")))
(allow mach-lookup (global-name "com.apple.dnssd.service")
  (global-name "com.apple.SystemConfiguration.configd")
  (global-name "com.apple.SystemConfiguration.DNSConfiguration"))"""

_NO_NODE: Final = (
    '(deny network-outbound (remote unix-socket (path-regex #"/crewlet(-[0-9a-f]+)?[.]sock$")))'
)
"""A process can leave the sandbox's tree here, so a node could not tell where it came from."""

_WITH_TMP: Final = (
    "TMPDIR=$(mktemp -d /tmp/crewlet-sandbox.XXXXXX) && TMPDIR=$(cd $TMPDIR && pwd -P) || exit;"
    ' export TMPDIR TMPPREFIX=$TMPDIR/zsh CLAUDE_CODE_TMPDIR=$TMPDIR "$1=1"; shift; trap : TERM;'
    ' "$0" -D "TMP=$TMPDIR" "$@"; code=$?; rm -rf "$TMPDIR"; exit $code'
)
"""zsh writes here-documents below TMPPREFIX, and ignores TMPDIR."""


def probe() -> list[str]:
    """Return a command that succeeds if the system accepts every kind of rule that is used."""
    paths: dict[Path, Access] = {Path("/"): "read", Path("/private/tmp"): "none"}
    return command(["/usr/bin/true"], paths, offline=False, port=1, mark="PROBE")


def command(
    argv: Sequence[str], paths: Mapping[Path, Access], *, offline: bool, port: int, mark: str
) -> list[str]:
    """Return `argv` in the sandbox, with a private TMPDIR and the variable `mark`.

    The innermost of `paths` decides. `port` is a loopback port that is open even if `offline`.
    """
    rules = [_BASE]
    parameters = []
    for number, path in enumerate(sorted(paths)):  # a folder sorts before its contents
        parameters += ["-D", f"P{number}={path}"]
        rules += _rules(f"P{number}", paths[path], sockets=path != Path("/"))
    rules += _rules("TMP", "write", sockets=True)
    rules += [] if offline else [_ONLINE]
    rules += [f'(allow network-outbound (remote ip "localhost:{port}"))'] if port else []
    profile = "\n".join([*rules, _NO_NODE])
    return ["/bin/sh", "-c", _WITH_TMP, PROGRAM, mark, *parameters, "-p", profile, "--", *argv]


def _rules(parameter: str, access: Access, *, sockets: bool) -> list[str]:
    below = f'(subpath (param "{parameter}"))'
    read = "deny" if access == "none" else "allow"
    write = "allow" if access == "write" else "deny"
    return [
        f"({read} file-read* {below})",
        f"({write} file-write* {below})",
        f"({read if sockets else 'deny'} network-outbound (remote unix-socket {below}))",
        f"({write} network-bind network-inbound (local unix-socket {below}))",
    ]
