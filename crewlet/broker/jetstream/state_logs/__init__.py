"""State logs on JetStream.

Of `jetstream`, it may import `wire` and the files beside it.
"""
