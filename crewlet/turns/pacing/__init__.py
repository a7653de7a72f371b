"""Decides when a turn may start: a seat's `rate`, and the line of waiting turns.

From `crewlet.turns` it may import only the top-level modules.
"""
