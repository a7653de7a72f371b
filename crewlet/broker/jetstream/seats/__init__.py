"""The mailboxes of seats, which share one stream.

Of `jetstream`, it may import `wire` and the files beside it.
"""
