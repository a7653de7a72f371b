"""Turns issues into items, and follows checked work through its pull request to the merge."""
