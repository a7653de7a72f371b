"""Commands that give a seat a task and follow it: `send`, `chat`, `task`, `run` and `dlq`.

Of `cli`, it may import `common`.
"""
