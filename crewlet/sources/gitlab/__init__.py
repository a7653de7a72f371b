"""The webhooks of GitLab.

From `crewlet.sources` it may import only the top-level modules.
"""
