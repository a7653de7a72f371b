"""Lets a node without a copy of a log read and write through a node that holds one.

From `crewlet.storage.statelog` it may import only the top-level modules.
"""
