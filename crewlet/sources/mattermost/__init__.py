"""The webhooks and posts of Mattermost.

Of `sources`, it may import the files beside it.
"""
