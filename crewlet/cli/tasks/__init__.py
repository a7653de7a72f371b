"""Commands that give a seat a task and follow it: `send`, `chat`, `task`, `run` and `dlq`.

From `crewlet.cli` it may import only `common/`.
"""
