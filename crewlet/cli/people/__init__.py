"""Commands for people and their logins.

From `crewlet.cli` it may import only `common/`.
"""
