"""Decides when a turn has to end, and when a failed one is not tried again.

Of `agents`, it may import `conversation`, `processes`, `trust`, `workspaces` and the files beside
it.
"""
