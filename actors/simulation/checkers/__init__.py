"""Checkers for the promises of docs/internals/simulation.md, one family in each file."""

from collections.abc import Sequence

from actors.simulation.checkers.attempts import DeliveryCounts
from actors.simulation.checkers.backlogs import Backlogs
from actors.simulation.checkers.checker import (
    Audit,
    Checker,
    Fail,
    RemainingMessage,
    Rules,
    Violation,
)
from actors.simulation.checkers.choices import Choices
from actors.simulation.checkers.control import Control
from actors.simulation.checkers.handoffs import Handoffs
from actors.simulation.checkers.holds import HeldSeats
from actors.simulation.checkers.liveness import Liveness
from actors.simulation.checkers.messages import Messages
from actors.simulation.checkers.order import Order
from actors.simulation.checkers.ownership import Ownership
from actors.simulation.checkers.settled import StaysSettled
from actors.simulation.checkers.starvation import Starvation
from actors.simulation.checkers.tasks import Reflections, TimedTasks

__all__ = [
    "Audit",
    "Backlogs",
    "Checker",
    "Choices",
    "Control",
    "DeliveryCounts",
    "Fail",
    "Handoffs",
    "HeldSeats",
    "Liveness",
    "Messages",
    "Order",
    "Ownership",
    "Reflections",
    "RemainingMessage",
    "Rules",
    "Starvation",
    "StaysSettled",
    "TimedTasks",
    "Violation",
    "all_checkers",
]

FAMILIES: Sequence[type[Checker]] = (
    Ownership,
    Messages,
    DeliveryCounts,
    Order,
    HeldSeats,
    Control,
    Liveness,
    Starvation,
    Choices,
    Backlogs,
    StaysSettled,
    Handoffs,
    TimedTasks,
    Reflections,
)


def all_checkers(rules: Rules, fail: Fail) -> list[Checker]:
    """One of each family."""
    return [family(rules, fail) for family in FAMILIES]
