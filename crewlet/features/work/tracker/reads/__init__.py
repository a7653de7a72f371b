"""The queries that list items, and that read one item with its history and links.

From `crewlet.features.work.tracker` it may import only the top-level modules.
"""
