"""Decides when a turn has to end early, and when a failed turn is not tried again.

From `crewlet.agents` it may import only `conversation/`, `processes/`, `trust/`, `workspaces/` and
the top-level modules.
"""
