"""The webhooks of Plane.

Of `sources`, it may import the files beside it.
"""
