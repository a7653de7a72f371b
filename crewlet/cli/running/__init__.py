"""Commands that start a node or keep it running: `up`, `service` and `demo`.

Of `cli`, it may import `common`.
"""
