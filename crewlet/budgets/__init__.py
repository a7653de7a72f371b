"""Spending limits by calendar window, shared by all nodes (docs/guide/budgets.md)."""

from crewlet.budgets.reservations import Budgets, Remaining, Reservation
from crewlet.errors import BudgetExhausted

__all__ = ["BudgetExhausted", "Budgets", "Remaining", "Reservation"]
