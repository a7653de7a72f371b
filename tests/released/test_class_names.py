"""Output that is made from class names keeps its released values."""

from __future__ import annotations

import pytest

from actors.delivery import HandBack, Partly
from actors.machines import signals
from crewlet import turn
from tests.node.operated import Operated, on_nodes
from tests.released.test_imports import RELEASES


def test_tree_prints_the_released_kinds():
    async def test(node: Operated) -> None:
        assert {row["kind"] for row in await node.ask("tree")} == {
            "DutyActor",
            "Gateway",
            "LeaseSupervisor",
            "MailActor",
            "NodeActor",
            "PlacementSupervisor",
            "SeatActor",
            "SeatSupervisor",
            "_Watchman",
        }

    on_nodes(test)


@pytest.mark.parametrize("module", [signals, turn])
def test_signals_and_outcomes_keep_their_class_names(module):
    """`trace on` prints the names of signals; `agent_turn_completed` stores those of outcomes."""
    released = [name for name in RELEASES[0][module.__name__] if name != "Desk"]
    classes = {name: one for name in released if isinstance(one := getattr(module, name), type)}
    assert len(classes) > 5
    assert [one.__name__ for one in classes.values()] == list(classes)


def test_renamed_structs_keep_their_tags():
    assert (HandBack.__struct_config__.tag, Partly.__struct_config__.tag) == ("hand_back", "partly")
