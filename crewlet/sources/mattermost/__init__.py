"""The webhooks and posts of Mattermost.

From `crewlet.sources` it may import only the top-level modules.
"""
