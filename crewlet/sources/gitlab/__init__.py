"""The webhooks of GitLab.

Of `sources`, it may import the files beside it.
"""
