"""A turn whose handler raised keeps the traceback."""

import asyncio

from crewlet import Abandon
from crewlet.events import types
from crewlet.turns.turn_events import TRACEBACK_CHARS
from tests.node.operated import on_nodes


def test_the_end_of_a_turn_has_the_handlers_lines_but_not_its_variables():
    async def work(turn):
        if turn.attempt > 1:
            return Abandon("enough")
        if "long" in turn.text:
            raise ValueError("long " * TRACEBACK_CHARS + "\ud800")
        report = {"signups": "a private value"}
        return report["churn"]

    async def test(node):
        for handle, text in (("dev", "short"), ("ops", "long")):
            await node.node.send(handle, text)
        await asyncio.sleep(60)
        found = {"dev": [], "ops": []}
        for end in await node.recorded(types.AGENT_TURN_COMPLETED):
            found[end.value("agent_role", str, "")].append(end.value("traceback", str, ""))
        (short, none), (long, _) = found["dev"], found["ops"]
        assert 'test_traceback.py", line' in short and short.endswith("KeyError: 'churn'")
        assert "a private value" not in short and none == ""
        assert len(long) == TRACEBACK_CHARS

    on_nodes(test, turn=work)
