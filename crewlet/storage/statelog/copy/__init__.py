"""One node's copy of a log: what applies its records, and reads and writes through it.

From `crewlet.storage.statelog` it may import only `search/`, `sqlite/` and the top-level modules.
"""
