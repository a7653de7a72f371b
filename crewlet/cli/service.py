"""`crewlet service`: keeps a node running without a terminal, by systemd or launchd."""

from __future__ import annotations

import hashlib
import os
import re
import shlex
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import click

from actors import syscalls
from crewlet.cli import stdout as sink
from crewlet.cli.exits import FAILED, REFUSED, USAGE, Failed
from crewlet.cli.node_client import NoNode, ask
from crewlet.cli.options import company_argument, data_option, examples, output_option
from crewlet.cli.output import Output, encode, note
from crewlet.cli.remote_command import group
from crewlet.cli.terminal import visible

STOP_S: Final = 45
"""More than the default `drain_timeout_s`."""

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
"""
"""examples/crewlet.service has the same text, which a test checks."""

_OF_SESSION: Final = frozenset({"HOME", "USER", "LOGNAME", "SHELL", "TERM", "TMPDIR"})
"""The service manager sets these, or they end with the terminal."""

_PASSWORD: Final = re.compile(r"(?i)(_proxy(?:=|</key>\s*<string>)(?:\w+://)?)\S*@")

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
        variables = _variables()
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

    def start(self) -> None:
        if syscalls.MACOS:
            _run("launchctl", "bootstrap", f"gui/{os.getuid()}", str(self.file))
        else:
            _run("systemctl", "--user", "daemon-reload")
            _run("systemctl", "--user", "enable", "--now", self.file.name)

    def stop(self) -> None:
        if syscalls.MACOS:
            _run("launchctl", "bootout", f"gui/{os.getuid()}/{self.name}", also_good=(3, 113))
        else:
            _run("systemctl", "--user", "disable", "--now", self.file.name)


def _variables() -> dict[str, str]:
    """Return what the node needs of this shell to find its programs and to reach the network."""
    from crewlet import network
    from crewlet.agents.processes.environment import absolute_path, child_environment

    names = {*child_environment("basic"), *network.VARIABLES} - _OF_SESSION
    found = {name: os.environ[name] for name in sorted(names) if os.environ.get(name)}
    for name in found.keys() & network.TRUST_VARIABLES:
        found[name] = os.pathsep.join(map(os.path.abspath, found[name].split(os.pathsep)))
    return found | {"PATH": absolute_path()}


def _quoted(word: str) -> str:
    return '"' + re.sub(r'["\\]', r"\\\g<0>", word).replace("%", "%%") + '"'


def _run(*argv: str, also_good: tuple[int, ...] = ()) -> None:
    try:
        done = subprocess.run(argv, capture_output=True, text=True, timeout=2 * STOP_S, check=False)
        said = done.stderr.strip() or f"exit {done.returncode}"
        if done.returncode in (0, *also_good):
            return
    except (OSError, subprocess.TimeoutExpired) as error:
        said = getattr(error, "strerror", "it did not end")
    hint = "docs/guide/deploying.md has other ways to run a node"
    raise Failed(visible(f"`{shlex.join(argv)}` failed ({said}); {hint}"), FAILED)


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

    The service belongs to your user. It gets this shell's PATH, locale, proxy and certificates.
    Its keys come from .env.
    """
    service = Service(data.resolve())
    company = company.absolute()
    argv = [sys.executable, "-m", "crewlet", "up", str(company), "--data", str(service.data)]
    argv += ["--quiet", *(("--node", str(node.absolute())) if node else ())]
    text = service.text(argv, company.parent)
    _check_without_the_shell(company)
    if dry_run:
        text = _PASSWORD.sub(r"\1***@", text)
        _print(out, {"name": service.name, "file": str(service.file), "text": text}, text)
        return
    if service.file.exists():
        service.stop()
    else:
        _refuse_a_running_node(data)
    try:
        service.file.parent.mkdir(parents=True, exist_ok=True)
        service.file.touch(0o600)
        service.file.chmod(0o600)  # a proxy's URL may have a password
        service.file.write_text(text, encoding="utf-8")
    except OSError as error:
        raise Failed(f"{service.file} cannot be written: {error.strerror}") from None
    try:
        service.start()
    except Failed:
        service.file.unlink()
        raise
    lines = [f"installed {service.file}", "login     crewlet dashboard"]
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
    _print(out, {"name": service.name, "file": str(service.file)}, f"removed {service.file}\n")


def _check_without_the_shell(company: Path) -> None:
    from crewlet.agents.secrets import default_keys
    from crewlet.company import FileRefused, env_file, load_company

    own = {name: os.environ[name] for name in ("HOME", "USER", "PATH") if name in os.environ}
    stored = env_file.read(company.parent) | own | _variables()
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
    raise Failed(f"a node runs on {data}; stop it first: `crewlet stop`", REFUSED)


def _print(out: Output, row: dict[str, str], text: str) -> None:
    if out.format == "table":
        sink.write_text(text)
    else:
        out.one(encode(row))


service = group("service", "Keep a node running without a terminal.", (install, uninstall))
