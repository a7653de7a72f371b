"""Where work comes from: the tracker's items with their budgets, and schedules."""
