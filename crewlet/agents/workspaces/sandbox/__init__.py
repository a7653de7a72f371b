"""Confines the processes of a turn, and gives them the user's toolchains and mirrors.

From `crewlet.agents.workspaces` it may import only the top-level modules.
"""
