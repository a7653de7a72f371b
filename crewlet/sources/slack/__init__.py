"""The events and forms of Slack.

Of `sources`, it may import the files beside it.
"""
