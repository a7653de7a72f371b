"""Keeps the mailboxes of all seats in one JetStream stream.

From `crewlet.broker.jetstream` it may import only `wire/` and the top-level modules.
"""
