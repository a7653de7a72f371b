"""The SQLite database of one copy, and the thread that writes it.

Of `statelog`, it may import the files beside it.
"""
