"""Commands that show what has happened and what it cost.

Of `cli`, it may import `common` and `tasks`.
"""
