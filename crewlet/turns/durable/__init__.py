"""Stores a handler's steps and waits with its task, so that a crash changes no result.

`attempt` runs the steps of one call of a handler, and `rows` stores them. `waits` ends an attempt
that must wait, `passed` keeps the errors that a handler has gone past, `races` keeps each race's
winner, and `undo` runs a cancelled task's last turn. From `crewlet.turns` it may import only
`contract/`, `ledger/` and the top-level modules.
"""
