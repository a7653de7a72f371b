"""Finds settings that would get in an agent's way, for `check` and `doctor`.

Of `agents`, it may import `calls`, `processes` and the files beside it.
"""
