"""Commands that set a company up and check it: `init`, `check`, `doctor`, `secret` and `schema`.

Of `cli`, it may import `common`.
"""
