"""What only a node that owns its process needs: its event loop, output and child processes.

Of `node`, it may import the files beside it.
"""
