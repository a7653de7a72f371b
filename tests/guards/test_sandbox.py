"""Which of the user's files and variables a command gets, without starting a sandbox.

The access is read from the arguments for `bwrap` and `sandbox-exec`, so both are tested on any
machine. tests/agents/workspaces/test_closed_sandbox.py runs the real program.
"""

import os
import sys
import tempfile
from pathlib import Path
from subprocess import CompletedProcess, TimeoutExpired

import pytest
from structlog.testing import capture_logs

from actors import syscalls
from crewlet.agents.processes.environment import absolute_path, child_environment
from crewlet.agents.workspaces.sandbox import confinement as sandbox
from crewlet.agents.workspaces.sandbox import seatbelt
from crewlet.common import redaction
from crewlet.company import env_file
from crewlet.errors import SeatBlocked

FILES = {
    "home/notes.txt": "none",
    "home/.ssh/id_ed25519": "none",
    "home/.netrc": "none",
    "home/.cargo/bin/cargo": "read",
    "home/.cargo/credentials.toml": "none",
    "home/.rustup/toolchains/rustc": "read",
    "home/.local/bin/tool": "read",
    "home/.local/lib/tool.so": "read",
    "home/.local/lib/private/key": "none",
    "home/.local/share/keyrings/login": "none",
    "home/.local/etc/token": "none",
    "home/bin/script": "read",
    "home/project/scripts/run": "read",
    "home/project/lib/secret.py": "none",
    "home/relative/program": "none",
    "home/conda/bin/python": "read",
    "home/conda/ssl/cert.pem": "read",
    "home/conda/.condarc": "none",
    "home/conda/conda-meta/history": "none",
    "home/conda/envs/other/key": "none",
    "home/docs/guide.md": "read",
    "home/docs/.env": "none",
    "home/docs/company/plan.md": "read",
    "home/docs-private/plan.md": "none",
    "home/data/tokens": "none",
    "home/data/bin/program": "none",
    "home/data/clone/HEAD": "read",
    "home/data/tree/app.py": "write",
    "home/data/tree/.git/config": "read",
    "home/data/tree/.env": "none",
    "home/data/tree-of-another/app.py": "none",
    "home/database/bin/psql": "read",
    "runtime/bus": "none",
    "temp/of-another-turn": "none",
    "temp/tools/program": "read",
}
ON_PATH = ". .cargo/bin .local/bin bin project/scripts conda/bin data/bin database/bin"
HIDDEN = ".ssh .netrc docs/.env data data/tree/.env"


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    root = tmp_path_factory.mktemp("machine").resolve()
    for name in FILES:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).touch()
    (root / "tmp").mkdir()
    (root / "home/link").symlink_to("data/next")
    (root / "home/data/next").symlink_to("../docs")
    (root / "home/docs/inner").symlink_to("guide.md")
    return root


class Machine:
    """A trial of a program fails if it has one of the words that the machine `lacks`."""

    def __init__(self, home):
        self.home = home
        self.lacks = set()
        self.said = b""

    def run(self, argv, *, capture_output, check, **options):
        if "time" in self.lacks:
            raise TimeoutExpired(argv, 5)
        code = len(self.lacks.intersection(argv))
        done = CompletedProcess(argv, code, stderr=self.said if capture_output else None)
        if check:
            done.check_returncode()
        return done

    def which(self, name, path=None):
        return None if name in self.lacks or name == "xcrun" else f"/usr/bin/{name}"

    def paths(self, names):
        return [self.home / name for name in names.split()]

    def command(self, argv=("make",), more="", **options):
        return sandbox.confined(
            argv,
            writable=self.paths("data/tree missing"),
            readable=self.paths(f"link docs/inner data/clone data/tree/.git missing {more}"),
            hidden=self.paths(HIDDEN),
            hidden_by_default=self.paths(". docs/company .local/lib/private"),
            **options,
        )


@pytest.fixture
def machine(root, monkeypatch):
    machine = Machine(root / "home")
    path = os.pathsep.join(map(str, [*machine.paths(ON_PATH), root / "temp/tools", "relative"]))
    variables = {"HOME": str(machine.home), "PATH": path, "XDG_RUNTIME_DIR": str(root / "runtime")}
    monkeypatch.setattr(os, "environ", variables)
    monkeypatch.chdir(machine.home)
    monkeypatch.setattr(syscalls, "MACOS", False)
    monkeypatch.setattr(tempfile, "tempdir", str(root / "temp"))
    monkeypatch.setattr(sandbox, "_TMP", str(root / "tmp"))
    monkeypatch.setattr(sandbox.subprocess, "run", machine.run)
    monkeypatch.setattr(sandbox.shutil, "which", machine.which)
    for cached in ("_problem", "_limits_tmpfs", "_env_sets_signals"):
        monkeypatch.setattr(sandbox, cached, getattr(sandbox, cached).__wrapped__)
    return machine


def after(words, option, count=1):
    return [words[at + count] for at, word in enumerate(words) if word == option]


def access_by(words):
    """Return the access to a path. The last mount or rule around it decides."""
    rules = [("/", "none")]
    for at, word in enumerate(words):
        if word == "--tmpfs":
            assert os.path.isdir(words[at + 1])  # noqa: PTH112
            rules.append((words[at + 1], "none"))
        elif word in ("--bind", "--ro-bind"):
            source, target = words[at + 1 : at + 3]
            assert Path(source).exists()
            access = "write" if word == "--bind" else "read"
            rules.append((target, {target: access, os.devnull: "none"}.get(source, source)))
        elif word == "-D" and words[at + 1].startswith("P"):
            name, _, path = words[at + 1].partition("=")
            (profile,) = after(words, "-p")
            rule = f'(allow file-%s* (subpath (param "{name}")))'
            rules.append(
                (path, next((a for a in ("write", "read") if rule % a in profile), "none"))
            )
    return lambda path: next(a for top, a in reversed(rules) if Path(path).is_relative_to(top))


@pytest.mark.parametrize("macos", [False, True])
def test_a_command_gets_its_tools_and_no_key_beside_them(machine, root, macos):
    syscalls.MACOS = macos
    words = machine.command()
    assert (seatbelt.PROGRAM if macos else "/usr/bin/bwrap") in words
    access = access_by(words)
    assert {name: access(root / name) for name in FILES} == FILES
    needed = ("/usr/bin/env", Path(sys.prefix).resolve(), Path(sandbox.__file__).resolve())
    assert set(map(access, needed)) == {"read"}
    assert access(root / "tmp/of-the-user") == "none"
    others = ("/var/lib/data", "/srv/data", "/root/.aws", "/home/other", "/mnt/disk")
    assert set(map(access, others)) == {"none"}


def test_the_checkout_that_crewlet_runs_from_is_not_shown(machine, monkeypatch):
    source = machine.home / "project"
    monkeypatch.setattr(
        sandbox, "__file__", str(source / "crewlet/agents/workspaces/sandbox/confinement.py")
    )
    os.environ["PATH"] += ":/"
    assert access_by(machine.command())(source / "lib/secret.py") == "none"


@pytest.mark.skipif(sys.platform != "linux", reason="it needs /run")
def test_a_command_has_no_network_and_no_socket_of_a_service(machine):
    words = machine.command()
    assert "--unshare-net" in words
    assert access_by(words)("/run/service.sock") == "none"
    assert {"--unshare-pid", "--unshare-ipc", "--die-with-parent", "--proc", "--dev"} <= set(words)
    assert after(words, "--cap-drop") == ["ALL"]
    assert sandbox.SANDBOX_VARIABLE in after(words, "--setenv")


def test_links_lead_to_what_is_shown_and_nothing_hidden_takes_writes(machine):
    links, read_only = "link data/next", "/ .local/lib/private"
    os.environ["PATH"] += ":/bin"
    words = machine.command()
    made = list(map(Path, after(words, "--symlink", 2)))
    assert {one for one in made if one.is_relative_to(machine.home)} == set(machine.paths(links))
    assert len(made) == len(set(made))
    assert not any(one.is_relative_to("/usr") for one in made)
    assert (Path("/bin") in made) == Path("/bin").is_symlink()
    assert set(machine.paths(read_only)) <= set(map(Path, after(words, "--remount-ro")))


@pytest.mark.parametrize(
    ("hidden", "other", "is_used"),
    [
        ("docs/.env", "docs/guide.md", True),
        (".ssh", "docs", True),
        (".ssh", "link", False),
        (".ssh", "docs/guide.md", False),
        (".netrc", "missing", False),
        ("data", "docs", False),
        ("data/clone", "docs", False),
    ],
)
def test_a_stand_in_opens_no_other_file(machine, hidden, other, is_used):
    hidden, other = machine.paths(f"{hidden} {other}")
    words = machine.command(more=".", replacement_mounts={hidden: other})
    assert (access_by(words)(hidden) == str(other)) == is_used


@pytest.mark.skipif(sys.platform != "linux", reason="it needs /dev/shm")
@pytest.mark.parametrize(("mb", "lacks", "sizes"), [(2, "", 3), (0, "", 0), (2, "--size", 0)])
def test_a_command_cannot_fill_the_memory_through_a_folder(machine, mb, lacks, sizes):
    machine.lacks = {lacks}
    words = machine.command(tmpfs_mb=mb)
    assert after(words, "--size") == [str(2 * 2**20)] * sizes
    assert ("/dev" in after(words, "--remount-ro")) == bool(sizes)


@pytest.mark.parametrize(
    ("program", "lacks", "first"),
    [("make", "", "env"), ("./a=b", "", "bwrap"), ("make", "--default-signal=TERM", "bwrap")],
)
def test_a_command_is_confined_whether_or_not_env_can_start_it(machine, program, lacks, first):
    machine.lacks = {lacks}
    words = machine.command(argv=[program])
    assert (words[0], words[-1]) == (f"/usr/bin/{first}", program)
    assert words.index("/usr/bin/bwrap") < words.index("--")


@pytest.mark.parametrize(
    ("lacks", "said", "reason", "fix"),
    [
        ("bwrap", b"", "not on the PATH", "install bubblewrap"),
        ("--unshare-pid", b"no namespaces\n", r"here \(no namespaces\)", "user namespaces"),
        (seatbelt.PROGRAM, b"", "exit 1", "outside any other sandbox"),
    ],
)
def test_a_required_sandbox_is_never_skipped(machine, lacks, said, reason, fix):
    syscalls.MACOS = lacks == seatbelt.PROGRAM
    machine.lacks, machine.said = {lacks}, said
    with capture_logs() as logged, pytest.raises(SeatBlocked, match=reason) as raised:
        machine.command()
    assert fix in raised.value.fix
    assert [one["event"] for one in logged] == ["sandbox_unavailable"]


def test_a_busy_machine_does_not_switch_the_sandbox_off(machine):
    machine.lacks = {"time"}
    with pytest.raises(SeatBlocked):
        machine.command()


def test_no_program_of_a_checkout_is_found_outside_the_sandbox(monkeypatch):
    monkeypatch.setenv("PATH", ".:/usr/bin::node_modules/.bin")
    assert absolute_path() == "/usr/bin"


@pytest.mark.parametrize(
    ("name", "value", "passed_by"),
    [
        ("LC_ALL", "C", "basic all"),
        ("NO_PROXY", "inner", "basic all"),
        ("NAMED", "of-the-node", "basic all"),
        ("PATH_TOKEN", "unknown", "all"),
        ("SSH_AUTH_SOCK", "agent", "all"),
        ("EMPTY", "", "all"),
        ("WORD", "spinach", "all"),
        ("FROM_FILE", "value", ""),
        ("CREWLET_API_TOKEN", "unknown", ""),
        ("HEADER", "Bearer of-the-node", ""),
        ("HEADER", "Bearer 8-letter", ""),
        ("SHORT", " pin\n", ""),
        ("URL", "db://me:pin@inner", ""),
    ],
)
def test_no_key_reaches_a_command_through_a_variable(name, value, passed_by, monkeypatch):
    redaction.register(["of-the-node"])
    monkeypatch.setattr(env_file, "_exported", {"FROM_FILE": "value"})
    options = {"named": ["NAMED"], "secrets": ["pin", "8-letter\n", ""], "source": {name: value}}
    found = [one for one in ("basic", "all") if name in child_environment(one, **options)]
    assert found == passed_by.split()
