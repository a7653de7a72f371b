"""Reads the messages of a turn, and merges them into one trigger.

Of `turns`, it may import `contract` and `ledger`.
"""
