"""The tracker's writes: from checked arguments to a record, and from a record to rows.

From `crewlet.features.work.tracker` it may import only the top-level modules.
"""
