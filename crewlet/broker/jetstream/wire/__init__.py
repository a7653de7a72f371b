"""One connection to a NATS server, and JetStream's requests on it.

From `crewlet.broker.jetstream` it may import only the top-level modules.
"""
