"""A command's turn ends only with its process, and a fault of the machine costs no attempt."""

import asyncio
import errno
from signal import SIGKILL, SIGTERM
from types import SimpleNamespace

import pytest

from crewlet.agents.handlers import command
from crewlet.agents.processes.process import ChildProcess
from crewlet.agents.processes.run import KeptChild
from crewlet.cli.common import node_client
from crewlet.errors import TurnStopped
from crewlet.turn import Misconfigured, Nak, Unavailable
from crewlet.turns.contract.outcomes import TimedOut
from tests.guards.virtual import now, virtual


class Child:
    """Runs for 100 s, or until it gets the signal `ends_at`."""

    pid = -1
    exit_code = left_behind = 0
    stdout_cut = False
    stderr = SimpleNamespace(dropped=0)
    exited = ChildProcess.exited

    def __init__(self, ends_at=None, error=None):
        self.ends_at, self.error = ends_at, error
        self.signals, self.overdue = [], []
        self.stop = asyncio.Event()
        self._began = now()

    async def start(self, *launch):
        if self.error:
            raise self.error
        self._exited = asyncio.ensure_future(asyncio.sleep(100))

    def kill(self, signal):
        self.signals.append((signal, round(now() - self._began)))
        if signal == self.ends_at:
            self._exited.cancel()

    def write(self, data):
        pass

    async def finish(self):
        assert self._exited.done()

    def close(self):
        self.closed_after = round(now() - self._began)


@pytest.fixture
def run(monkeypatch, tmp_path):
    def run(child, timeout_s, program="/bin/sh"):
        def checkpoint():
            if child.stop.is_set():
                raise TurnStopped("stopped")

        monkeypatch.setattr(command, "ChildProcess", lambda *limits: child)
        turn = SimpleNamespace(turn_id="t", seat=SimpleNamespace(handle="dev"))
        turn.stopping, turn.checkpoint = child.stop.wait, checkpoint
        launch = command.Launch(argv=[program], variables={}, folder=tmp_path, stdin=b"")
        made = command.Command([program], tmp_path, lambda id, why: child.overdue.append(id))
        return asyncio.ensure_future(made.run(turn, launch, timeout_s))

    return run


@virtual
async def test_a_command_that_ends_in_time_gets_no_signal(run):
    child = Child()
    assert await run(child, 101) is child and not child.signals


@pytest.mark.parametrize("cause", [TimedOut, TurnStopped, asyncio.CancelledError])
@pytest.mark.parametrize(
    ("ends_at", "signals", "seconds", "overdue"),
    [(SIGTERM, 1, 10, []), (SIGKILL, 2, 12, []), (None, 2, 100, ["t"])],
)
@virtual
async def test_sigkill_follows_sigterm_and_the_turn_waits(
    run, cause, ends_at, signals, seconds, overdue
):
    child = Child(ends_at)
    call = run(child, 10 if cause is TimedOut else 60)
    await asyncio.sleep(10)
    if cause is TurnStopped:
        child.stop.set()
    elif cause is asyncio.CancelledError:
        call.cancel()
    [ended] = await asyncio.gather(call, return_exceptions=True)
    assert child.signals == [(SIGTERM, 10), (SIGKILL, 12)][:signals]
    assert (type(ended), child.closed_after, child.overdue) == (cause, seconds, overdue)


@pytest.mark.parametrize(
    ("program", "error", "kind", "words"),
    [
        ("/bin/sh", ValueError("null byte"), Nak, "null byte"),
        ("/bin/sh", OSError(errno.EMFILE, "too many"), Unavailable, "too many"),
        ("/bin/sh", OSError(errno.ENOSPC, "full"), Unavailable, "full"),
        ("/bin/sh", OSError(errno.ENOEXEC, "format"), Misconfigured, "format"),
        ("./gone", FileNotFoundError(), Misconfigured, "does not exist"),
    ],
)
@virtual
async def test_a_failed_start_costs_an_attempt_only_for_its_content(
    run, program, error, kind, words
):
    outcome = await run(Child(error=error), 60, program)
    assert type(outcome) is kind and words in outcome.reason


@pytest.mark.parametrize("chunks", [[b"abcdefghi"], [b"ab", b"cdefg", b"hi"]])
@virtual
async def test_long_output_keeps_its_head_and_tail_however_it_arrives(chunks):
    child = KeptChild(head=3, tail=4)
    for chunk in chunks:
        child.pipe_data_received(1, chunk)
    assert (child.stdout, child.dropped, child.tail) == (b"abc", 2, b"fghi")


def test_what_a_call_has_held_is_said_beside_its_output(monkeypatch, capsys, tmp_path):
    row = b'{"merge_effect": "ENG-1 now waits"}'
    monkeypatch.setattr(node_client, "_rows", lambda *_, **__: (one for one in [row]))
    assert list(node_client.ask(tmp_path, "work.comment")) == [row]
    assert capsys.readouterr() == ("", "crewlet: ENG-1 now waits\n")
