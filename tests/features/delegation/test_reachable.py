"""Which seats a turn may ask, and in which order."""

import pytest

from crewlet.company import parse_company
from crewlet.features.delegation.a2a.ask import MAX_DEPTH, reachable
from crewlet.turn import Turn
from tests.features.delegation.scene import Scene

pytestmark = pytest.mark.certifies(213, 217)

COMPANY = """
name: Company T
roles:
  - {name: Root, handle: root}
units:
  - name: Sales
    roles: [{name: Sam, handle: sam}]
  - name: Platform
    roles: [{name: Pat, handle: pat}, {name: Boss, handle: boss, kind: human}]
    children:
      - name: Core
        roles: [{name: Cora, handle: cora}, {name: Carl, handle: carl}]
"""


def test_colleagues_are_other_agents_nearest_first() -> None:
    company = parse_company(COMPANY, env={})
    assert [seat.handle for seat in reachable(company, "carl")] == ["cora", "pat", "root", "sam"]
    assert next(seat.handle for seat in reachable(company, "sam")) == "root"
    assert len(reachable(company, "nobody")) == 5


def test_a_turn_has_no_colleagues_at_the_delegation_limit() -> None:
    seen: list[tuple[int, list[str]]] = []

    async def passes_on(turn: Turn) -> object:
        colleagues = [seat.handle for seat in turn.colleagues()]
        seen.append((turn.delegation_depth, colleagues))
        if turn.events[0].type == "a2a_message" or not colleagues:
            return "done"
        return await turn.ask(colleagues[0], "and you?")

    scene = Scene(dev=passes_on, ops=passes_on)

    async def play() -> None:
        await scene.first.node.send("dev", "go")
        await scene.until_closed()
        asked = [colleagues for depth, colleagues in seen if depth < MAX_DEPTH]
        assert asked and all(colleagues in (["ops"], ["dev"]) for colleagues in asked)
        deepest = [colleagues for depth, colleagues in seen if depth == MAX_DEPTH]
        assert deepest and deepest[0] == []

    scene.play(play)
