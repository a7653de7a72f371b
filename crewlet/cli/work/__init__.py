"""`crewlet work`: the tracker's items and their code.

From `crewlet.cli` it may import only `common/` and `knowledge/`.
"""
