"""Asks people to approve work, shows it to them, and reads their comments on its items."""
