"""The seats of a node: how they are built, paused and retired.

Of `node`, it may import `revisions` and the files beside it.
"""
