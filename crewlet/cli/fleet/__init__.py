"""Commands for the nodes of a fleet, its revisions and what it stores.

From `crewlet.cli` it may import only `common/`.
"""
