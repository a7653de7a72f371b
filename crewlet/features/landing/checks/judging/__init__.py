"""Judges a commit: whether it passes, and whether a person should look at it."""
