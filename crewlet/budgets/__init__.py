"""Spending limits by calendar window, shared by all nodes (docs/guide/budgets.md)."""

from crewlet.budgets.service import Budgets, Remaining, Reservation
from crewlet.errors import BudgetExhausted

__all__ = ["BudgetExhausted", "Budgets", "Remaining", "Reservation"]
