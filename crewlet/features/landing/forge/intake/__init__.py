"""Turns the issues of a repository into items, and copies what people write there.

Of `forge`, it may import `vendors` and the files beside it.
"""
