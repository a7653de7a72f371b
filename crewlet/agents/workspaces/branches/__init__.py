"""Keeps a branch in step with its base and with the work that it waits for.

Of `workspaces`, it may import the files beside it.
"""
