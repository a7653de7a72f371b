"""Commands for a seat, its tools and its checkouts.

From `crewlet.cli` it may import only `common/`.
"""
