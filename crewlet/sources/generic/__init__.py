"""JSON from any sender, read by a rule of the company file.

From `crewlet.sources` it may import only the top-level modules.
"""
