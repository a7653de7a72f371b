"""A turn whose handler raised keeps the traceback."""

import asyncio

from actors.admin import Caller
from crewlet import Abandon
from crewlet.events import types
from crewlet.node.verbs import operations_of
from crewlet.node.verbs.operator_tools import assistant_tools
from crewlet.turns.turn_events import TRACEBACK_CHARS
from tests.node.operated import on_nodes
from tests.web.api.served import client, token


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


def test_a_viewer_gets_the_reason_but_not_the_handlers_lines():
    async def work(turn):
        if turn.attempt > 1:
            return Abandon("enough")
        raise ValueError('no "traceback":"quoted" \\')

    async def test(node):
        await node.node.send("dev", "x")
        await asyncio.sleep(60)
        end, parts = (await node.recorded(types.AGENT_TURN_COMPLETED))[0], node.node.parts
        turn = end.value("turn_id", str, "")
        for role in ("viewer", "operator"):
            http = client(node, await token(node, role, role=role))
            tools = assistant_tools(parts, operations_of(parts), Caller(-1, role, role=role))
            paths = ("/events/details", f"/events/{end.id}", f"/turns/{turn}")
            texts = [str((await http.get(path)).json()) for path in paths]
            texts.append((await tools.call("history_turn", {"id": turn})).text)
            texts.append((await tools.call("events", {"type": types.AGENT_TURN_COMPLETED})).text)
            for text in texts:
                assert "quoted" in text
                assert ("test_traceback.py" in text) == (role == "operator")

    on_nodes(test, turn=work)
