"""`crewlet up` in a terminal: its start, its greeting and its output.

From `crewlet.node` it may import only `process/`, `revisions/` and the top-level modules.
"""
