"""JSON from any sender, read by a rule of the company file.

Of `sources`, it may import the files beside it.
"""
