"""Keeps a branch in step with its base and with the work that it waits for.

From `crewlet.agents.workspaces` it may import only the top-level modules.
"""
