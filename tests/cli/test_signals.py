"""Stop signals work from the start of the process (field report C44)."""

import os
import shutil
import signal
import subprocess
import sys

import pytest

from crewlet.cli.common import early_signals as early
from tests.cli.conftest import COMMAND, FakeNode, Shell

pytestmark = pytest.mark.field("C44")

# An import hook that reports the import of the commands and then blocks.
SLOW_IMPORT = """
import sys, types, importlib.abc, importlib.machinery, time
class Slow(importlib.abc.MetaPathFinder):
    def find_spec(self, name, path=None, target=None):
        if name == "crewlet.cli.loader":
            print("importing", flush=True)
            while True:
                time.sleep(0.01)
sys.meta_path.insert(0, Slow())
from crewlet.cli.entry import main
main()
"""

# An import hook that gets SIGTERM, and wraps the handler's exception in another.
WRAPPED_STOP = """
import signal, sys
module = sys.argv.pop(1)
class Member:
    def __set_name__(self, owner, name):
        try:
            signal.raise_signal(signal.SIGTERM)
        except BaseException as error:
            raise RuntimeError('wrapped') from error
class Hook:
    def find_spec(self, name, path=None, target=None):
        if name == module:
            type("Owner", (), {"member": Member()})
sys.meta_path.insert(0, Hook())
from crewlet.cli.entry import main
main()
"""

# `up` with a fake node that installs its own signal handlers, as the real one does.
OWN_HANDLERS = """
import sys, types, signal, time
def run_foreground(company, node, data, port, quiet, **named):
    asked = []
    signal.signal(signal.SIGTERM, lambda *_: asked.append(1))
    print("running", flush=True)
    for number in (1, 2):
        while len(asked) < number:
            time.sleep(0.01)  # signal.pause() misses a signal that comes just before it
        print("asked", flush=True)
    return 0
module = types.ModuleType("crewlet.node.console.foreground")
module.run_foreground = run_foreground
sys.modules["crewlet.node.console.foreground"] = module
from crewlet.cli.entry import main
main()
"""


def start(script: str, *arguments: str, prefix: tuple[str, ...] = ()) -> subprocess.Popen[bytes]:
    return subprocess.Popen(
        [*prefix, sys.executable, "-c", script, *arguments],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )


@pytest.mark.real
@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 0), (signal.SIGINT, 130)])
def test_a_stop_during_the_imports_is_obeyed(number: signal.Signals, code: int):
    with start(SLOW_IMPORT, "up") as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"importing\n"
        process.send_signal(number)
        assert process.wait(10) == code
        assert process.stderr is not None
        assert process.stderr.read() == b""


@pytest.mark.real
@pytest.mark.parametrize("module", ["crewlet.cli.loader", "structlog", "crewlet.node"])
def test_a_stop_while_an_import_creates_a_class_is_obeyed(module: str):
    with start(WRAPPED_STOP, module, "up") as process:
        assert process.communicate(timeout=60) == (b"", b"")
    assert process.returncode == 0


def _may_unshare() -> bool:
    command = ["unshare", "-pf", "--mount-proc", "true"]
    return (
        bool(shutil.which("unshare"))
        and not subprocess.run(command, capture_output=True, check=False).returncode
    )


@pytest.mark.real
@pytest.mark.skipif(not _may_unshare(), reason="needs a namespace of process ids")
def test_as_process_1_a_stop_during_the_imports_is_obeyed():
    unshare = ("unshare", "-pf", "--mount-proc", "--kill-child")
    with start(SLOW_IMPORT, "up", prefix=unshare) as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"importing\n"
        (first,) = _children(process.pid)
        os.kill(first, signal.SIGTERM)
        assert process.wait(10) == 0


def _children(pid: int) -> list[int]:
    with open(f"/proc/{pid}/task/{pid}/children") as children:  # noqa: PTH123
        return [int(child) for child in children.read().split()]


@pytest.mark.real
def test_up_hands_the_signals_to_the_node():
    with start(OWN_HANDLERS, "up") as process:
        assert process.stdout is not None
        assert process.stdout.readline() == b"running\n"
        process.send_signal(signal.SIGTERM)
        assert process.stdout.readline() == b"asked\n"
        process.send_signal(signal.SIGTERM)
        assert process.stdout.readline() == b"asked\n"
        assert process.wait(10) == 0


@pytest.mark.real
@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 0), (signal.SIGINT, 130)])
def test_follow_stops_silently_on_a_signal(
    node: FakeNode, shell: Shell, number: signal.Signals, code: int
):
    with subprocess.Popen(
        [*COMMAND, "events", "--follow", "-o", "jsonl"],
        env=shell.environment(),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as follower:
        assert follower.stdout is not None
        assert follower.stdout.readline()
        follower.send_signal(number)
        _, stderr = follower.communicate(timeout=10)
    assert (follower.returncode, stderr) == (code, b"")


def test_a_signal_that_the_parent_had_ignored_stays_ignored(monkeypatch: pytest.MonkeyPatch):
    before = signal.signal(signal.SIGINT, signal.SIG_IGN), signal.getsignal(signal.SIGTERM)
    try:
        early.obey_early()
        assert signal.getsignal(signal.SIGINT) is signal.SIG_IGN
        assert signal.getsignal(signal.SIGTERM) is not before[1]
    finally:
        signal.signal(signal.SIGINT, before[0])
        signal.signal(signal.SIGTERM, before[1])


def test_a_stop_that_python_swallowed_is_remembered(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(early, "_received", [])
    assert early.stop_was_asked() is None
    with pytest.raises(SystemExit):
        early._exit(signal.SIGTERM, None)
    assert early.stop_was_asked() == 0


@pytest.mark.real
def test_the_entry_loads_nothing_heavy():
    script = (
        "import sys; before = set(sys.modules); import crewlet.cli.entry; "
        "print(*sorted({n.split('.')[0] for n in set(sys.modules) - before}))"
    )
    run = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    heavy = {"click", "rich", "msgspec", "asyncio", "thespian", "nats", "structlog", "logging"}
    assert not heavy & set(run.stdout.split())
