"""Each background task has an owner that stops it, and repeated work is a chore."""

import ast
import re

import pytest

from tests.test_tidy import SOURCES, calls, fail_on, name_of, nodes_of

pytestmark = pytest.mark.certifies(3252)

SIMULATIONS = ("actors/simulation/", "crewlet/testing/")
PRODUCT = [path for path in SOURCES if not name_of(path).startswith(SIMULATIONS)]

STARTS = ("asyncio.create_task", "asyncio.ensure_future", "chores.create_task")
ENDS = re.compile(r"cancel_and_wait|\.cancel\(\)|asyncio\.(wait|gather|shield)\(|await task\b")

LOOPS_OF_THEIR_OWN = {
    "crewlet/common/chores.py": "it runs the chores",
    "crewlet/features/landing/forge/feature.py": "the round of an endless chore",
    "crewlet/features/landing/forge/pulls/watcher.py": "the round of an endless chore",
    "crewlet/node/seats/pauses.py": "the round of an endless chore",
    "crewlet/node/tasks/timers.py": "the round of an endless chore",
    "crewlet/storage/event_store/custody.py": "the round of an endless chore",
    "crewlet/storage/event_store/refill.py": "the round of an endless chore",
    "crewlet/storage/statelog/copy/applier.py": "it survives any error, and has alarms of its own",
    "crewlet/web/mattermost_socket.py": "it reconnects after any error, and `status` shows that",
    "crewlet/web/slack_socket.py": "it reconnects after any error, and `status` shows that",
    "crewlet/features/outbound/mattermost.py": "it ends with its turn",
    "crewlet/features/outbound/slack.py": "it ends with its turn",
    "crewlet/node/tasks/draft_readers.py": "it ends with its readers",
    "crewlet/web/live/tabs.py": "it ends with its connection",
    "crewlet/node/process/awake.py": "after an error it goes on with the next command",
    "crewlet/node/garbage.py": "it belongs to the process, and cannot fail",
    "crewlet/client/clients.py": "it ends with its caller",
    "crewlet/demo/relay.py": "the demo's stand-in for a vendor",
}


def unowned(path):
    """Yield each task that nothing keeps, or that nothing in its file cancels or waits for."""
    if not any(name.rpartition(".")[2] in path.read_text() for name in STARTS):
        return  # most files need not be parsed
    dropped = {id(node.value) for node in nodes_of(path) if isinstance(node, ast.Expr)}
    for call, function in calls(path):
        if not function.endswith(STARTS):
            continue
        if id(call) in dropped or not ENDS.search(path.read_text()):
            yield call.lineno


def endless_loops(path):
    """Yield each `while True` that awaits something, and that only an error or a cancel ends."""
    for node in nodes_of(path) if "while True" in path.read_text() else ():
        if isinstance(node, ast.While) and getattr(node.test, "value", None) is True:
            inside = {type(one) for one in ast.walk(node)}
            if ast.Await in inside and not inside & {ast.Return, ast.Break, ast.Yield, ast.Raise}:
                yield node.lineno


def test_each_background_task_has_an_owner():
    fail_on(
        [
            f"{name_of(path)}:{line}: keep the task, and cancel it or wait for it"
            for path in PRODUCT
            for line in unowned(path)
        ]
    )


def test_repeated_work_is_a_chore():
    fail_on(
        [
            f"{name_of(path)}:{line}: make it a Chore (docs/internals/adding.md)"
            for path in PRODUCT
            for line in endless_loops(path)
            if name_of(path) not in LOOPS_OF_THEIR_OWN
        ]
    )


def test_the_checks_detect_violations(tmp_path):
    path = tmp_path / "bad.py"
    path.write_text(
        "async def start(self):\n"
        "    asyncio.create_task(sweep())\n"
        "    self.task = asyncio.create_task(sweep())\n"
        "    while True:\n"
        "        await asyncio.sleep(1)\n"
    )
    assert (list(unowned(path)), list(endless_loops(path))) == ([2, 3], [4])
