"""`crewlet service`: keeps a node running without a terminal, by systemd or launchd."""

import hashlib
import os
import platform
import re
import shlex
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import click

from actors import syscalls
from crewlet.cli.common import stdout as sink
from crewlet.cli.common.exits import FAILED, REFUSED, USAGE, Failed
from crewlet.cli.common.node_client import POLL_S, NoNode, ask, command_for
from crewlet.cli.common.options import company_argument, data_option, examples, output_option
from crewlet.cli.common.output import Output, encode, note
from crewlet.cli.common.remote_command import group
from crewlet.cli.common.terminal import visible
from crewlet.common import disk

STOP_S: Final = 45
"""More than the default `drain_timeout_s`."""

WAIT_S: Final = 2 * STOP_S
"""For a command of the service manager, and for a node to start or to end."""

LOG_LINES: Final = 20

LIFECYCLE: Final = f"""\
# Signal only the node, which stops its broker and lets running turns finish. The runners of agent
# programs stay for the next start; every other child ends with the node.
KillMode=process
KillSignal=SIGTERM
# Longer than drain_timeout_s (default 30 s), plus time to requeue messages.
TimeoutStopSec={STOP_S}
# A restart does not fix an invalid file (exit 2) or a refusal (exit 3).
Restart=on-failure
RestartSec=2
RestartPreventExitStatus=2 3
# If the kernel kills an agent's command for lack of memory, the node goes on.
OOMPolicy=continue
"""
"""examples/crewlet.service has the same text, which a test checks."""

_NO_SUCH_JOB: Final = (3, 113)
"""Exit codes of `launchctl`."""

_PASSWORD: Final = re.compile(r"(?i)(_proxy(?:=|</key>\s*<string>)(?:\w+://)?|://)\S*@")
"""The `user:password@` of a URL or a proxy variable in a service's file. Group 1 precedes it."""

_WSL_NOTE: Final = (
    "WSL ends soon after its last terminal, and the node with it. In %UserProfile%\\.wslconfig, set"
    " `instanceIdleTimeout=-1` under [general] and `vmIdleTimeout=-1` under [wsl2]; then run"
    " `wsl --shutdown` and open WSL again"
)
_SSH_AGENT_NOTE: Final = (
    "the service uses this login's SSH agent; if a repository needs it, stay logged in, and install"
    " again when SSH_AUTH_SOCK changes"
)
_CLOSED_FOLDERS_NOTE: Final = (
    "macOS may close Documents, Desktop, Downloads and other disks to a service; keep crewlet, the"
    " company and its repository elsewhere"
)

_UNIT: Final = """\
[Unit]
Description=crewlet in {folder}

[Service]
Type=exec
WorkingDirectory={folder}
{environment}
ExecStart=:{command}
{lifecycle}
[Install]
WantedBy=default.target
"""


@dataclass(frozen=True)
class Service:
    """The service of one data folder, for the current user."""

    data: Path

    @property
    def name(self) -> str:
        """`crewlet-FOLDER-DIGEST`. The digest tells apart companies in folders of the same name."""
        words = re.sub(r"[^a-z0-9]+", "-", self.data.parent.name.lower()).strip("-")[:30]
        digest = hashlib.sha256(os.fsencode(self.data)).hexdigest()[:6]
        return "-".join(filter(None, ("crewlet", words, digest)))

    @property
    def file(self) -> Path:
        if syscalls.MACOS:
            return Path.home() / "Library/LaunchAgents" / f"{self.name}.plist"
        config = Path(os.environ.get("XDG_CONFIG_HOME") or Path.home() / ".config")
        return config / "systemd/user" / f"{self.name}.service"

    @property
    def log(self) -> Path:
        return Path.home() / "Library/Logs" / f"{self.name}.log"

    def text(self, argv: list[str], folder: Path) -> str:
        """Return the systemd unit or launchd plist that runs `argv` in `folder`."""
        from crewlet.cli.running.service_variables import carried

        variables = carried()
        if not "".join([*argv, *variables.values()]).isprintable():
            raise Failed("a service's paths and variables cannot contain control characters", USAGE)
        if syscalls.MACOS:
            import plistlib

            job = {
                "Label": self.name,
                "ProgramArguments": argv,
                "WorkingDirectory": str(folder),
                "EnvironmentVariables": variables,
                "AbandonProcessGroup": True,
                "RunAtLoad": True,
                "KeepAlive": {"SuccessfulExit": False},
                "ExitTimeOut": STOP_S,
                "StandardOutPath": str(self.log),
                "StandardErrorPath": str(self.log),
            }
            return plistlib.dumps(job).decode()
        return _UNIT.format(
            folder=f"{folder}/".replace("%", "%%"),
            environment="\n".join(
                "Environment=" + _quoted("=".join(one)) for one in variables.items()
            ),
            command=" ".join(map(_quoted, argv)),
            lifecycle=LIFECYCLE,
        )

    def write(self, text: str) -> None:
        try:
            self.file.parent.mkdir(parents=True, exist_ok=True)
            self.file.touch(0o600)
            self.file.chmod(0o600)  # a proxy's URL may have a password
            self.file.write_text(text, encoding="utf-8")
            disk.flush_named(self.file)
        except OSError as error:
            raise Failed(f"{self.file} cannot be written: {error.strerror}") from None

    def start(self) -> None:
        if syscalls.MACOS:
            _run("launchctl", "bootstrap", f"gui/{os.getuid()}", str(self.file))
        else:
            _run("systemctl", "--user", "daemon-reload")
            _run("systemctl", "--user", "enable", "--now", self.file.name)
            disk.flush_named(self.file.with_name("default.target.wants"))

    def stop(self) -> None:
        """Return when the node has ended. `launchctl bootout` does not wait for that."""
        if not syscalls.MACOS:
            _run("systemctl", "--user", "disable", "--now", self.file.name)
            return
        self._launchctl("bootout")
        if not _wait_until(lambda: self._launchctl("print").returncode in _NO_SUCH_JOB):
            raise Failed(f"{self.name} did not stop within {WAIT_S} s; try again")

    def has_exited(self) -> bool:
        if syscalls.MACOS:
            job = self._launchctl("print").stdout
            return re.search(r"last exit code = \d|last terminating signal", job) is not None
        state = _run("systemctl", "--user", "is-active", self.file.name, also_good=(3,))
        return state.returncode != 0

    def log_tail(self) -> list[str]:
        journal = ("journalctl", "--user-unit", self.file.name, "-o", "cat", f"-n{LOG_LINES}")
        argv = ("tail", f"-n{LOG_LINES}", str(self.log)) if syscalls.MACOS else journal
        try:
            return [visible(line) for line in _run(*argv).stdout.strip().splitlines()]
        except Failed as failure:
            return [str(failure)]

    def _launchctl(self, verb: str) -> subprocess.CompletedProcess[str]:
        in_progress = 36
        job = f"gui/{os.getuid()}/{self.name}"
        return _run("launchctl", verb, job, also_good=(*_NO_SUCH_JOB, in_progress))


def _wait_until(condition: Callable[[], bool]) -> bool:
    deadline = time.monotonic() + WAIT_S
    while not condition():
        if time.monotonic() >= deadline:
            return False
        threading.Event().wait(POLL_S)
    return True


def _quoted(word: str) -> str:
    """Quote a word for a systemd unit, in which `%` would begin a specifier."""
    return '"' + re.sub(r'["\\]', r"\\\g<0>", word).replace("%", "%%") + '"'


def _run(*argv: str, also_good: tuple[int, ...] = ()) -> subprocess.CompletedProcess[str]:
    """Run a command. Raises Failed unless its exit code is 0 or one of `also_good`."""
    try:
        done = subprocess.run(
            argv, capture_output=True, errors="replace", timeout=WAIT_S, check=False
        )
        reason = done.stderr.strip() or f"exit {done.returncode}"
        if done.returncode in (0, *also_good):
            return done
    except (OSError, subprocess.TimeoutExpired) as error:
        reason = getattr(error, "strerror", "it did not end")
    hint = "docs/guide/deploying.md has other ways to run a node"
    raise Failed(visible(f"`{shlex.join(argv)}` failed ({reason}); {hint}"), FAILED)


@click.command(epilog=examples("service install", "service install acme.yaml --dry-run"))
@company_argument
@click.option(
    "--node",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    metavar="NODE.yaml",
    help="The settings of this node.",
)
@click.option("--dry-run", is_flag=True, help="Print the service's file, and change nothing.")
@data_option
@output_option
def install(company: Path, node: Path | None, dry_run: bool, data: Path, out: Output) -> None:
    """Run this company now, at each login and after a crash.

    The service belongs to your user. It gets this shell's PATH, toolchains and network settings.
    Its keys come from .env. The command waits until the node answers.
    """
    service = Service(data.resolve())
    company = company.absolute()
    module = "crewlet.cli.launchd" if syscalls.MACOS else "crewlet"
    argv = [sys.executable, "-m", module, "up", str(company), "--data", str(service.data)]
    argv += ["--quiet", *(("--node", str(node.absolute())) if node else ())]
    text = service.text(argv, company.parent)
    _check_without_the_shell(company)
    _note_differences(company)
    if dry_run:
        text = _PASSWORD.sub(r"\1***@", text)
        _print(out, {"name": service.name, "file": str(service.file), "text": text}, text)
        return
    _install(service, text)
    lines = [f"installed {service.file}", f"login     {command_for(data, 'dashboard')}"]
    if syscalls.MACOS:
        lines += [f"log       {service.log}"]
    else:
        lines += [f"log       journalctl --user -u {service.name}"]
        lines += ["always    loginctl enable-linger    # keeps it running after you log out"]
    _print(out, {"name": service.name, "file": str(service.file)}, "\n".join(lines) + "\n")


@click.command(epilog=examples("service uninstall"))
@data_option
@output_option
def uninstall(data: Path, out: Output) -> None:
    """Stop the service and remove it. The company's data stays."""
    service = Service(data.resolve())
    if not service.file.exists():
        raise Failed(f"no service is installed for {service.data}", REFUSED)
    service.stop()
    service.file.unlink()
    disk.flush([service.file.parent])
    _print(out, {"name": service.name, "file": str(service.file)}, f"removed {service.file}\n")


def _install(service: Service, text: str) -> None:
    """Write `text` as the service's file, start the service and wait for its node to answer.

    If the node exits, the service that was installed before is put back. If it is only slow, the
    new service stays. Both cases raise Failed.
    """
    earlier = service.file.read_text("utf-8", "replace") if service.file.exists() else ""
    if earlier:
        service.stop()
    try:
        _refuse_a_running_node(service.data)
        service.write(text)
        service.start()
        in_time = _wait_until(lambda: _has_started(service))
    except Failed:
        _restore(service, earlier)
        raise
    if not in_time:
        raise _with_log(service, f"the service stays, but its node gave no answer in {WAIT_S} s")


def _has_started(service: Service) -> bool:
    """Whether the service's node answers yet. Raises Failed if it has exited."""
    if service.has_exited():
        raise _with_log(service, "the service was not installed, because its node exited")
    with suppress(Failed):
        return bool(list(ask(service.data, "status")))
    return False


def _with_log(service: Service, problem: str) -> Failed:
    lines = [f"{problem}; its log ends with:", *(f"  {line}" for line in service.log_tail())]
    if syscalls.MACOS:
        lines.append(_CLOSED_FOLDERS_NOTE)
    return Failed("\n".join(lines))


def _restore(service: Service, earlier: str) -> None:
    """Undo a failed install. `earlier` is the text of the service's file before it, or ''."""
    if not service.file.exists():
        return
    with suppress(Failed):  # the first failure is the one to report
        service.stop()
    if not earlier:
        service.file.unlink()
        return
    with suppress(Failed):
        service.write(earlier)
        service.start()
        status = command_for(service.data, "status")
        note(f"the earlier service is back; `{status}` shows whether its node runs")


def _note_differences(company: Path) -> None:
    """Say how the service will differ from a node in this terminal."""
    from crewlet.cli.running.service_variables import carried, left_out
    from crewlet.company import env_file

    stored = env_file.read(company.parent)
    if names := [name for name in left_out() if stored.get(name) != os.environ[name]]:
        note(visible(f"the service does not get this shell's {', '.join(names)}"))
    if "SSH_AUTH_SOCK" in carried():
        note(_SSH_AGENT_NOTE)
    if "microsoft" in platform.release().lower() or "WSL_DISTRO_NAME" in os.environ:
        note(_WSL_NOTE)


def _check_without_the_shell(company: Path) -> None:
    """Raise Failed if the company needs a variable that only this shell has.

    The service would not get it, and would fail where `crewlet up` works.
    """
    from crewlet.agents.secrets import default_keys
    from crewlet.cli.running.service_variables import carried
    from crewlet.company import FileRefused, env_file, load_company

    basics = {name: os.environ[name] for name in ("HOME", "USER", "PATH") if name in os.environ}
    stored = env_file.read(company.parent) | basics | carried()
    hint = "a service does not get this shell's variables; `crewlet secret set NAME` stores one"
    try:
        loaded = load_company(company, env=stored)
    except FileRefused as refused:
        raise Failed(f"{refused}\n{hint}", USAGE) from None
    for seat in loaded.agents():
        for name in default_keys(loaded, seat, dict(os.environ) | stored):
            if name in os.environ and name not in stored:
                raise Failed(f"{seat.handle} needs {name}, but {hint}", USAGE)
        handler = loaded.handler_of(seat)
        for name in handler.program.pass_env if handler and handler.program else ():
            if name in os.environ and name not in stored:
                note(f"{seat.handle} passes on {name}, but {hint}")


def _refuse_a_running_node(data: Path) -> None:
    try:
        list(ask(data, "status"))
    except NoNode:
        return
    raise Failed(f"a node runs on {data}; stop it first: `{command_for(data, 'stop')}`", REFUSED)


def _print(out: Output, row: dict[str, str], text: str) -> None:
    if out.format == "table":
        sink.write_text(text)
    else:
        out.one(encode(row))


service = group("service", "Keep a node running without a terminal.", (install, uninstall))
