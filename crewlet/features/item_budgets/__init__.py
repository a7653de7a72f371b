"""The budgets of the tracker's items (docs/guide/budgets.md)."""
