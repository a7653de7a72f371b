"""The seats of a node: how they are built, paused and retired.

From `crewlet.node` it may import only `revisions/` and the top-level modules.
"""
