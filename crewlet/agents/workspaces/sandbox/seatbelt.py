"""Builds the `sandbox-exec` command line, the sandbox of macOS.

Its profile allows or refuses; it has no mounts and no network of its own. Paths are parameters, so
no file name becomes a part of the profile's text. Of the rules that match, the last one decides.
"""

from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Final, Literal

from actors import syscalls

Access = Literal["none", "read", "write"]

PROGRAM = "/usr/bin/sandbox-exec"

SYSTEM: Final = (
    *("/bin", "/sbin", "/usr", "/opt", "/nix", "/System/Library", "/System/Cryptexes"),
    *("/System/Volumes/Preboot/Cryptexes", "/Library/Apple", "/Library/Developer"),
    *("/Library/Frameworks", "/Applications/Xcode.app", "/private/etc", "/private/var/select"),
    *("/private/var/db/dyld", "/private/var/db/timezone", "/Library/Java"),
)
"""What a closed sandbox shows. Not all of /System, which leads to the users' files too."""

_BASE: Final = """\
(version 1)
(deny default)
(allow process-exec process-fork pseudo-tty ipc-posix-sem file-read-metadata mach-host*)
(allow ipc-posix-shm user-preference-read)
(allow iokit-open (iokit-registry-entry-class "RootDomainUserClient"))
(allow signal process-info* (target same-sandbox))
(allow sysctl-read (sysctl-name-prefix "hw.") (sysctl-name-prefix "machdep.cpu.")
  (sysctl-name-prefix "kern.os") (sysctl-name-prefix "kern.max") (sysctl-name "kern.argmax")
  (sysctl-name "kern.hostname") (sysctl-name "kern.version") (sysctl-name "kern.usrstack64")
  (sysctl-name "vm.loadavg") (sysctl-name "kern.secure_kernel") (sysctl-name "sysctl.proc_cputype")
  (sysctl-name-prefix "kern.proc.pid.") (sysctl-name-prefix "kern.proc.pgrp.")
  (sysctl-name-prefix "net.routetable."))
(allow mach-lookup (global-name "com.apple.system.opendirectoryd.libinfo")
  (global-name "com.apple.trustd.agent") (global-name "com.apple.bsd.dirhelper")
  (global-name "com.apple.logd") (global-name "com.apple.system.logger")
  (global-name "com.apple.system.notification_center")
  (global-name "com.apple.PowerManagement.control")
  (global-name "com.apple.SystemConfiguration.configd"))
(allow system-socket (socket-domain AF_UNIX))
(allow file-read* (literal "/") (literal "/dev/random") (literal "/dev/urandom"))
(allow file-read* file-write* file-ioctl (literal "/dev/null") (literal "/dev/zero")
  (literal "/dev/ptmx") (subpath "/dev/fd")
  (require-all (regex #"^/dev/ttys[0-9]+") (extension "com.apple.sandbox.pty")))"""
"""Only a terminal that the sandbox has opened has that extension, so the user's stay closed."""

_LOOPBACK: Final = """\
(allow network-bind network-inbound (local ip "*:*"))
(allow network-outbound (remote ip "localhost:*"))"""
"""A listener needs `*`, because `localhost` does not match IPv4 on a socket of IPv6."""

_NO_NODE: Final = (
    '(deny network-outbound (remote unix-socket (path-regex #"/crewlet(-[0-9a-f]+)?[.]sock$")))'
)
"""Blocks the sockets of nodes.

On macOS a process can leave the sandbox's process tree, so a node could not tell that a caller is
sandboxed.
"""

_MKTEMP: Final = """\
#!/bin/sh
flags= prefix=tmp
while getopts :dqut: option; do
  case $option in
    [dqu]) flags="$flags -$option" ;;
    t) prefix=$OPTARG ;;
    *) exec /usr/bin/mktemp "$@" ;;
  esac
done
[ "$OPTIND" -le $# ] || set -- $flags "$TMPDIR/$prefix.XXXXXXXX"
exec /usr/bin/mktemp "$@"
"""
"""A replacement for `mktemp` that uses TMPDIR.

Without a template, Apple's `mktemp` uses the user's temporary folder, which holds the files of
other turns.
"""

_WITH_TMP: Final = f"""\
TMPDIR=$(mktemp -d "/tmp/crewlet-$CREWLET_TURN_ID.XXXXXX") && TMPDIR=$(cd $TMPDIR && pwd -P) || exit
mkdir $TMPDIR/.bin && printf %s '{_MKTEMP}' > $TMPDIR/.bin/mktemp && chmod +x $TMPDIR/.bin/mktemp
java="-Djava.io.tmpdir=$TMPDIR -Djava.net.preferIPv4Stack=true $JAVA_TOOL_OPTIONS"
export TMPDIR TMPPREFIX=$TMPDIR/zsh CLAUDE_CODE_TMPDIR=$TMPDIR JAVA_TOOL_OPTIONS="$java" "$1=1"
shift; trap : TERM
PATH="$TMPDIR/.bin:$PATH" "$0" -D "TMP=$TMPDIR" "$@"
code=$?; /bin/rm -rf "$TMPDIR"; exit $code"""
"""A script that runs `sandbox-exec` with a private temporary folder, and then deletes it.

zsh, Claude Code and Java ignore TMPDIR, so each gets its own setting. Java is also told to use
IPv4, or it would connect to the gateway through an IPv6 socket.
"""


def temporary_folders(turn_id: str) -> list[Path]:
    """Return the TMPDIR of each running command of a turn."""
    pattern = f"tmp/crewlet-{turn_id}.*"
    found = Path("/").glob(pattern) if syscalls.MACOS else ()
    return [one for one in found if not one.is_symlink()]


def probe() -> list[str]:
    """Return a command that succeeds if the system accepts every kind of rule that is used."""
    paths: dict[Path, Access] = {Path("/"): "read", Path("/private/tmp"): "none"}
    return command(["/usr/bin/true"], paths, ports=[1], variable="PROBE", all_loopback_except=[2])


def command(
    argv: Sequence[str],
    paths: Mapping[Path, Access],
    *,
    ports: Sequence[int],
    variable: str,
    all_loopback_except: Collection[int] | None = None,
) -> list[str]:
    """Return `argv` in the sandbox, with a private TMPDIR and `variable` set.

    Of nested `paths`, the innermost decides. It may connect to the loopback `ports`. With
    `all_loopback_except`, it may listen, and connect to all loopback ports except those.
    """
    rules = [_BASE]
    parameters = []
    for number, path in enumerate(sorted(paths)):  # a folder sorts before its contents
        parameters += ["-D", f"P{number}={path}"]
        rules += _rules(f"P{number}", paths[path])
    # Tools list the parent folders when they look for a project's root. A listing shows only names.
    parents = {parent for path in paths if paths[path] == "write" for parent in path.parents}
    for number, parent in enumerate(sorted(parents)):
        parameters += ["-D", f"L{number}={parent}"]
        rules.append(f'(allow file-read* (literal (param "L{number}")))')
    rules += _rules("TMP", "write")
    if all_loopback_except is not None:
        rules.append(_LOOPBACK)
        rules += [
            _port_rule("deny", one) for one in sorted(all_loopback_except) if one not in ports
        ]
    rules += [_port_rule("allow", port) for port in dict.fromkeys(ports)]
    profile = "\n".join([*rules, _NO_NODE])
    return ["/bin/sh", "-c", _WITH_TMP, PROGRAM, variable, *parameters, "-p", profile, "--", *argv]


def _port_rule(verdict: str, port: int) -> str:
    return f'({verdict} network-outbound (remote ip "localhost:{port}"))'


def _rules(parameter: str, access: Access) -> list[str]:
    below = f'(subpath (param "{parameter}"))'
    read = "deny" if access == "none" else "allow"
    write = "allow" if access == "write" else "deny"
    return [
        f"({read} file-read* {below})",
        f"({write} file-write* {below})",
        f"({read} network-outbound (remote unix-socket {below}))",
        f"({write} network-bind network-inbound (local unix-socket {below}))",
    ]
