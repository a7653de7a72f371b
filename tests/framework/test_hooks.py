"""A seat that does not use a feature never calls its hooks."""

import pytest

from crewlet.company import parse_company
from crewlet.turns.hooks import SeatHooks, TurnHooks
from tests.node.operated import COMPANY, on_nodes

pytestmark = pytest.mark.certifies(2903)


def test_a_seat_gets_the_hooks_that_it_uses_in_their_order_and_by_the_current_revision():
    asked = []

    def uses(company, handle):
        asked.append(handle)
        return handle == company.name

    hooks = TurnHooks(wrap=("a",)) + TurnHooks(wrap=("b",), enter=("c",)).only_for(uses)
    revisions = [parse_company("{name: dev, roles: [{name: dev}, {name: ops}]}")]
    seats = SeatHooks(hooks + TurnHooks(wrap=("d",)), lambda: revisions[-1])
    assert seats.of("dev") == TurnHooks(wrap=("a", "b", "d"), enter=("c",))
    assert seats.of("ops") == TurnHooks(wrap=("a", "d"))
    asked.clear()
    seats.of("dev")
    assert asked == []
    revisions.append(parse_company("{name: ops, roles: [{name: dev}, {name: ops}]}"))
    assert (seats.of("dev").enter, seats.of("ops").enter) == ((), ("c",))


def test_a_plain_seat_passes_no_hook_of_a_workspace_a_tracker_a_budget_or_lessons():
    async def test(one):
        hooks = one.node.parts.features.hooks.of_seat(parse_company(COMPANY), "dev")
        passed = (*hooks.answers, *hooks.guards, *hooks.prepare, *hooks.wrap, *hooks.enter)
        assert not hooks.helped_item
        features = {getattr(hook, "func", hook).__module__.split(".")[2] for hook in passed}
        assert "approvals" in features
        assert features.isdisjoint({"checks", "coding", "board", "budgets", "learning"})

    on_nodes(test)
