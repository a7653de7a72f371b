"""The SQLite database of one copy, and the thread that writes it.

From `crewlet.storage.statelog` it may import only the top-level modules.
"""
