"""Adds the cost of each turn to its item, also if the turn's node was killed.

From `crewlet.features.work.tracker` it may import only `reads/`, `writes/` and the top-level
modules.
"""
