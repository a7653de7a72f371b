"""Opens a node's event store and state logs, and serves them to other nodes.

From `crewlet.node` it may import only the top-level modules.
"""
