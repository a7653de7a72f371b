"""Stores the results of a handler's `turn.step` calls, so that a retry does not repeat them.

`attempt` runs the steps, and `rows` stores them. From `crewlet.turns` it may import only
`contract/`, `ledger/` and the top-level modules.
"""
