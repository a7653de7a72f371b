"""The ports of a node, and the webhooks and chat messages that arrive there.

It imports nothing else of `node`.
"""
