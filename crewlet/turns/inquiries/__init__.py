"""Lets a task's caller wait for the final answer while the seat asks its colleagues.

An inquiry is the record of those questions and of the callers who wait.

From `crewlet.turns` it may import only `contract/`, `ledger/`, `runs/` and the top-level modules.
"""
