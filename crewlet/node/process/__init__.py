"""What only a node that owns its process needs: its event loop, output and child processes.

From `crewlet.node` it may import only the top-level modules.
"""
