"""The first stop signal drains, and the second exits at once."""

import asyncio
import os
import signal
import sys
from types import SimpleNamespace
from typing import Any

import pytest

from crewlet.node.console import foreground
from crewlet.node.process.safe_output import safe_output


@pytest.mark.parametrize("drained", [False, True])
def test_only_the_second_signal_exits_even_after_a_drain_command(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], *, drained: bool
) -> None:
    """A service manager whose stop command is `crewlet drain` sends SIGTERM right after it."""
    exits: list[int] = []
    monkeypatch.setattr(foreground, "_exit_now", exits.append)
    monkeypatch.setattr(foreground, "end_children", lambda: None)
    node: Any = SimpleNamespace(stopping=asyncio.Event())
    stop = foreground._StopSignals(node)
    if drained:
        node.stopping.set()
    stop._on_signal(signal.SIGTERM)
    assert node.stopping.is_set() and exits == []
    assert ("again to stop at once" in capsys.readouterr().err) == drained
    stop._on_signal(signal.SIGTERM)
    assert exits == [143]


@pytest.mark.field("R17")
def test_output_that_cannot_be_written_is_discarded(monkeypatch: pytest.MonkeyPatch) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "w") as broken:  # closing it flushes, as Python does at exit
        monkeypatch.setattr(sys, "stdout", broken)
        with safe_output():
            print("lost", flush=True)
        assert sys.stdout is broken
