"""The budgets of the tracker's items (docs/reference/budgets.md)."""
