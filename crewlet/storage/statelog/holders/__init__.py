"""Reads and writes through the copies of other nodes.

Of `statelog`, it may import the files beside it.
"""
