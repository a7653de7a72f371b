"""The events and forms of Slack.

From `crewlet.sources` it may import only the top-level modules.
"""
