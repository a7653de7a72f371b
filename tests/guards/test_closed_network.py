"""From a seat's `workspace` keys to the command line: which network and files a command gets."""

# ruff: noqa: F811 - the fixtures of test_sandbox.py
import re
from types import SimpleNamespace

import psutil
import pytest

from actors import syscalls
from crewlet.agents.gateway import closed_sandbox
from crewlet.agents.gateway.memory import half_of_the_memory_mb
from crewlet.agents.gateway.server import SOCKET
from crewlet.agents.job import Job
from crewlet.agents.turn_workspace import sandboxed
from crewlet.company import parse_company
from crewlet.errors import SeatBlocked
from tests.guards.test_sandbox import access_by, after, machine, root  # noqa: F401

PORT = 4711


@pytest.fixture
def command(machine, tmp_path):
    def build(keys, proxy="a proxy", **options):
        company = parse_company(f"{{name: A, roles: [{{name: dev, workspace: {{{keys}}}}}]}}")
        agents = SimpleNamespace(
            company=lambda: company,
            data=None,
            private=machine.paths("docs/.env data/tokens"),
            workspaces=SimpleNamespace(folder=machine.home / "docs/company"),
        )
        gateway = SimpleNamespace(folder=tmp_path, port=PORT, starts={}, proxy=proxy)
        job = Job(agents=agents, seat=SimpleNamespace(handle="dev"), id="t", gateway=gateway)
        return sandboxed(["make"], writable=machine.paths("data/tree"), turn=job, **options)

    return build


@pytest.mark.parametrize("connects", [True, False])
@pytest.mark.parametrize(
    "keys", ["per: seat, repo: app", "network: []", "network: [open]", "sandbox: required"]
)
def test_no_sandbox_has_the_hosts_network(command, keys, connects):
    words = command(keys, connects=connects)
    assert "/usr/bin/bwrap" in words
    assert "--unshare-net" in words


@pytest.mark.parametrize("keys", ["network: []", "network: [example.org]", "repo: app"])
def test_on_macos_only_the_gateway_is_left(command, keys):
    syscalls.MACOS = True
    (profile,) = after(command(keys), "-p")
    allowed = re.findall(r'\(allow network-outbound \(remote ip "(.*?)"', profile)
    assert allowed == [f"localhost:{PORT}"]


@pytest.mark.parametrize(
    ("keys", "readable"),
    [
        ("read: []", ""),
        ("read: [~/docs]", "docs/guide.md docs/company/plan.md"),
        ("read: [plan.md]", "docs/company/plan.md"),
        ("repo: app", ""),
        ("read: [~/]", "notes.txt docs/guide.md docs/company/plan.md"),
    ],
)
def test_a_command_reads_what_is_listed_and_never_the_nodes_keys(command, machine, keys, readable):
    access = access_by(command(keys))
    files = machine.paths("notes.txt docs/guide.md docs/company/plan.md docs/.env data/tokens")
    assert [one for one in files if access(one) != "none"] == machine.paths(readable)
    assert access(machine.home / "data/tree/app.py") == "write"


@pytest.mark.parametrize("keys", ["repo: app", "network: []", "memory_mb: 500"])
def test_a_closed_command_never_runs_without_a_sandbox(command, machine, keys):
    machine.lacks = {"bwrap"}
    with pytest.raises(SeatBlocked, match="the sandbox is required"):
        command(keys)


@pytest.mark.parametrize("keys", ["memory_mb: 500", "processes: 50"])
def test_a_limit_is_enforced_or_holds_the_seat(command, keys):
    assert any(word.endswith("/relay.py") for word in command(keys, connects=False))
    syscalls.MACOS = True
    with pytest.raises(SeatBlocked, match="macOS cannot enforce"):
        command(keys)


@pytest.mark.certifies(2650)
def test_without_keys_a_command_gets_half_of_the_memory_and_4096_processes(command, tmp_path):
    words = command("repo: app")
    settings = words[words.index(str(tmp_path.resolve() / "relay.py")) + 1]
    memory_mb, processes = map(int, settings.split(",")[1:3])
    assert memory_mb == half_of_the_memory_mb()
    assert processes == 4096


@pytest.mark.certifies(2650, 3202)
@pytest.mark.parametrize(
    ("groups", "limits", "half_mb"),
    [
        ("", {}, 4096),
        ("0::/a/b", {"a/b/memory.max": "max", "a/memory.max": 2**31}, 1024),
        ("0::/a", {"a/memory.max": 2**40}, 4096),
        ("0::/", {"memory.max": 2**29}, 256),
        ("4:memory:/of/the/host\n1:cpu:/", {"memory/memory.limit_in_bytes": 2**32}, 2048),
    ],
)
def test_the_default_is_half_of_the_machine_or_of_the_cgroup(
    tmp_path, monkeypatch, groups, limits, half_mb
):
    monkeypatch.setattr(psutil, "virtual_memory", lambda: SimpleNamespace(total=8100 * 2**20))
    files = {f"sys/fs/cgroup/{name}": f"{text}\n" for name, text in limits.items()}
    for name, text in {**files, "proc/self/cgroup": groups}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert half_of_the_memory_mb(tmp_path) == half_mb


@pytest.mark.certifies(3200)
def test_on_macos_a_listed_port_of_loopback_is_open_too(command):
    syscalls.MACOS = True
    (profile,) = after(command("network: ['localhost:5432', 'db.test:3306', '10.0.0.1:81']"), "-p")
    allowed = re.findall(r'\(allow network-outbound \(remote ip "(.*?)"', profile)
    assert allowed == [f"localhost:{PORT}", "localhost:5432"]


def test_sandbox_off_leaves_the_command_as_it_is(command, machine):
    machine.lacks = {"bwrap"}
    assert command("sandbox: off") == ["make"]


def test_a_turn_that_began_with_an_open_network_runs_no_command_once_it_is_closed(command):
    with pytest.raises(SeatBlocked, match="closed during this turn"):
        command("network: []", proxy=None)


@pytest.mark.parametrize(
    ("keys", "access"), [("network: [mirrors]", "none"), ("network: []", "read")]
)
def test_the_gateway_alone_has_the_passwords_of_mirrors(
    command, machine, monkeypatch, keys, access
):
    settings = machine.home / "notes.txt"
    monkeypatch.setattr(closed_sandbox, "files_with_passwords", lambda: [settings])
    assert access_by(command(f"{keys}, read: [~/]"))(settings) == access


def test_the_relay_leads_to_the_gateway(command, tmp_path):
    words = command("network: [example.org]")
    relay = tmp_path.resolve() / "relay.py"
    port, *_, socket = words[words.index(str(relay)) + 1].split(",")
    assert (port, socket) == (str(PORT), str(relay.with_name(SOCKET)))
    assert relay.exists() and access_by(words)(relay) == "read"


def test_a_wrapper_is_found_outside_the_checkout_or_holds_the_seat(command, machine):
    keys, folder = (
        "wrapper: [podman, run, '--volume={path}:{path}:{mode}', image]",
        machine.home / "data/tree",
    )
    words = command(keys, folder=folder)
    assert "/usr/bin/podman" in words and words.index("image") < words.index("make")
    machine.lacks = {"podman"}
    with pytest.raises(SeatBlocked, match="not on the PATH"):
        command(keys, folder=folder)
