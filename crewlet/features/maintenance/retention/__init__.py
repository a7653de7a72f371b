"""Trims, checks and backs up the state logs."""
