"""One connection to a NATS server, and JetStream's requests on it.

Of `jetstream`, it may import the files beside it.
"""
