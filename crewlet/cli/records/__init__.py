"""Commands that show what has happened and what it cost.

From `crewlet.cli` it may import only `common/` and `tasks/`.
"""
