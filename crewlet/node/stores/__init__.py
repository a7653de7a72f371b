"""Opens a node's event store and state logs, and serves them to other nodes.

Of `node`, it may import the files beside it.
"""
