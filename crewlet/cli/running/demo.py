"""`crewlet demo`: companies that need no key and no network."""

import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import click

from crewlet.cli.common import stdout as sink
from crewlet.cli.common.early_signals import stop_was_asked
from crewlet.cli.common.exits import FAILED, OK, Failed
from crewlet.cli.common.options import examples, output_option
from crewlet.cli.common.output import Output, encode
from crewlet.cli.common.state import StateCall

KILL_AFTER_S: Final = 120.0
"""After this long, a node of the crash demo is killed, so that the demo cannot hang."""


@click.command(epilog=examples("demo", "demo --crash"))
@click.option(
    "--crash", is_flag=True, help="Kill a node between two tool calls, and start it again."
)
@click.option(
    "--data",
    type=click.Path(file_okay=False, path_type=Path),
    default=".crewlet-demo",
    show_default=True,
    metavar="DIR",
    help="The demo's data folder; --crash uses a temporary one.",
)
@output_option
def demo(crash: bool, data: Path, out: Output) -> int:
    """Run a demo company, without a key or a network.

    It takes free ports and a data folder of its own, so it can run beside your company.
    """
    if crash:
        with tempfile.TemporaryDirectory(prefix="crewlet-", ignore_cleanup_errors=True) as folder:
            return _crash(Path(folder), out)
    if quiet := out.format != "table":
        out.one(encode({"pid": os.getpid(), "data": str(data.resolve())}))
    from crewlet.node.console.foreground import run_foreground

    if (stopped := stop_was_asked()) is not None:
        return stopped
    return run_foreground(None, None, data, 0, quiet)


def _crash(folder: Path, out: Output) -> int:
    """Kill a node in the middle of a turn, start it again, and show that no write was repeated."""
    from crewlet.demo import crash

    def say(who: str, text: str) -> None:
        if out.format == "table":
            sink.write_text(f"{who:<8} {text}\n")

    def model_until(last: str) -> None:
        while last not in (line := wait_for(crash.SAYS).partition(crash.SAYS)[2]):
            say("model", line)
        say("model", line)

    data = folder / "data"
    (folder / "company.yaml").write_text(crash.COMPANY)
    say("demo", "the model is scripted; the node, its broker and the kill are real")
    with _node(folder, {crash.HANGS: "1"}) as (node, wait_for):
        wait_for("Ctrl-C")
        StateCall(data, True, {})("work.new", {"title": "Refund Kim", "assignee": "support"})
        say("you", f"filed {crash.KEY}, Refund Kim")
        model_until(crash.THINKS)
        node.kill()
        say("crash", f"kill -9 {node.pid}")
    say("restart", "the same folder; the turn goes on from its log")
    with _node(folder, {}) as (node, wait_for):
        model_until("reply")
        item = StateCall(data, False, {})("work.show", {"key": crash.KEY})
    state = item["state"]
    comments = [one["text"] for one in item["comments"]]
    say("result", f"{crash.KEY} is {state}, with {len(comments)} comment: {' | '.join(comments)}")
    if out.format != "table":
        out.one(encode({"key": crash.KEY, "state": state, "comments": comments}))
    return OK if (state, len(comments)) == ("done", 1) else FAILED


@contextmanager
def _node(
    folder: Path, variables: dict[str, str]
) -> Iterator[tuple[subprocess.Popen[str], Callable[[str], str]]]:
    """Yield a node's process, and a function that waits for a line of its output with some text."""
    # The user's own settings could name a real broker or another data folder.
    env = {name: value for name, value in os.environ.items() if not name.startswith("CREWLET_")}
    with subprocess.Popen(
        [sys.executable, "-m", "crewlet", "up", "company.yaml", "--data", "data", "--port", "0"],
        cwd=folder,
        env=env | variables,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as node:

        def wait_for(text: str) -> str:
            line = ""
            for line in node.stdout or ():
                if text in line:
                    return line.strip()
            raise Failed(f"the demo's node ended too early: {line.strip()}")

        watchdog = threading.Timer(KILL_AFTER_S, node.kill)
        watchdog.start()
        try:
            yield node, wait_for
        finally:
            node.terminate()
            node.communicate()
            watchdog.cancel()
