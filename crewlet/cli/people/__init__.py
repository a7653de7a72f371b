"""Commands for people and their logins.

Of `cli`, it may import `common`.
"""
