"""The ports of a node, and the webhooks and chat messages that arrive there.

It may import nothing else from `crewlet.node`.
"""
