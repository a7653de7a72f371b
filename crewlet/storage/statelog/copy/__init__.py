"""One node's copy of a log: what applies its records, and reads and writes through it.

Of `statelog`, it may import `search`, `sqlite` and the files beside it.
"""
