"""The webhooks of Jira and Confluence.

Of `sources`, it may import the files beside it.
"""
