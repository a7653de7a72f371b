"""The calls with which a host waits for a task: `Node.request` and its stream.

Of `node`, it may import `tasks` and the files beside it.
"""
