"""Knows an outsider's turn, and tells models and people which tools it lacks."""
