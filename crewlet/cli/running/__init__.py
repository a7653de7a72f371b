"""Commands that start a node or keep it running: `up`, `reload`, `service` and `demo`.

From `crewlet.cli` it may import only `common/`.
"""
