"""Spending limits by calendar window, shared by all nodes (docs/reference/budgets.md)."""

from crewlet.agents.ports import Reservation
from crewlet.errors import BudgetExhausted
from crewlet.features.spending.budgets.reservations import Budgets, Remaining

__all__ = ["BudgetExhausted", "Budgets", "Remaining", "Reservation"]
