"""The webhooks of Jira and Confluence.

From `crewlet.sources` it may import only the top-level modules.
"""
