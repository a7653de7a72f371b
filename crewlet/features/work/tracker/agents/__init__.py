"""What a model that works on an item is told and offered.

From `crewlet.features.work.tracker` it may import only `reads/` and the top-level modules.
"""
