"""The webhooks of Plane.

From `crewlet.sources` it may import only the top-level modules.
"""
