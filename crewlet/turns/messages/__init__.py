"""Reads the messages of a turn, and merges them into the one input that its handler gets.

From `crewlet.turns` it may import only `contract/` and `ledger/`.
"""
