"""Commands for a seat, its tools and its checkouts.

Of `cli`, it may import `common`.
"""
