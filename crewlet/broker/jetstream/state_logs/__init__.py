"""State logs on JetStream.

From `crewlet.broker.jetstream` it may import only `wire/` and the top-level modules.
"""
