"""Finds settings that would get in an agent's way, for `check` and `doctor`.

From `crewlet.agents` it may import only `calls/`, `processes/` and the top-level modules.
"""
