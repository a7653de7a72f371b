"""Holds seats while their provider fails, and tells that from one bad message.

Of `turns`, it may import `contract`, `pacing` and the files beside it.
"""
