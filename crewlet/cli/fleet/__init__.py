"""Commands for the nodes of a fleet, its revisions and what it stores.

Of `cli`, it may import `common`.
"""
