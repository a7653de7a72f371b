"""Commands for what waits for a person: `todo`, `review`, `approve`, `refuse` and `answer`.

From `crewlet.cli` it may import only `common/` and `work/`.
"""
