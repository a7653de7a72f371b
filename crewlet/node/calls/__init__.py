"""`Node.request` and `Node.stream`, with which a Python program waits for a task's answer.

From `crewlet.node` it may import only `tasks/` and the top-level modules.
"""
