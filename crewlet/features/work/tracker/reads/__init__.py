"""The tracker's reads.

Of `tracker`, it may import the files beside it.
"""
